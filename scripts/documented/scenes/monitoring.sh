# shellcheck shell=bash
scribe serve --http-tls-cert auto
cp packaging/monitoring/scribe.rules.yml .
cp scribe-keys/http-ca.pem scribe-ca.pem
@save 127.0.0.1:8001 prometheus.yml
promtool check config prometheus.yml
@replace 'sudo -u scribe ' ''
@replace /var/lib/scribe-keys scribe-keys
@type 'scribe access add prometheus'
@save credentials_file prometheus.yml
promtool check config prometheus.yml
@save LogIsSilent logs.rules.yml
promtool check rules logs.rules.yml
touch scribe.toml
@replace 'sudo ' ''
@replace /etc/scribe/ ''
@type 'scribe diagnose'
