# shellcheck shell=bash
# No issuer answers here. tests/interop/sign-in has real ones.
scribe serve --http-tls-cert auto
@save '[issuers.company]' access.toml
@replace '3 of 3 nodes' '1 of 1 nodes\n…'
@type 'scribe access apply'
cp scribe-keys/http-ca.pem kubernetes-ca.crt
@save '[issuers.cluster]' access.toml
scribe access apply access.toml
