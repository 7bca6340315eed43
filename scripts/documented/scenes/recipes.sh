# shellcheck shell=bash disable=SC2016
scribe serve
scribe policy show >policy.txt
mkdir cloudtrail okta

# conclusive COUNT FILE: the file must be conclusive, and have that many results.
conclusive() {
  scribe verify "$2" --policy policy.txt --conclusive >verdict.txt
  grep "^$1 event" verdict.txt
}

cat >cloudtrail/1.json <<'END'
{"Records":[
{"eventID":"1","eventTime":"2026-03-02T08:00:00Z","eventName":"ConsoleLogin","userIdentity":{"principalId":"AIDA1","userName":"ann"}},
{"eventID":"2","eventTime":"2026-03-02T08:01:00Z","eventName":"DeleteBucket","resources":[{"ARN":"arn:aws:s3:::reports"}],
 "userIdentity":{"principalId":"AROA1:ann@example.com","arn":"arn:aws:sts::111122223333:assumed-role/admin/ann@example.com"}},
{"eventID":"3","eventTime":"2026-03-02T08:02:00Z","eventName":"AssumeRole","userIdentity":{"invokedBy":"lambda.amazonaws.com"}}]}
END
gzip cloudtrail/1.json
cat >okta/1.json <<'END'
[{"uuid":"1","published":"2026-03-04T08:00:00.000Z","eventType":"user.session.start","actor":{"id":"00u1","alternateId":"ann@example.com"},"target":null},
 {"uuid":"2","published":"2026-03-04T08:01:00.000Z","eventType":"user.lifecycle.suspend","actor":{"id":"00u2","alternateId":"bob@example.com"},"target":[{"alternateId":"ann@example.com"}]}]
END
echo '2026-03-05T08:00:00+01:00 db1 sudo: ann : COMMAND=/bin/ls' >auth.log
@replace /var/log/ ./
@type 'scribe append audit/aws'
conclusive 4 march.evidence

@untyped journalctl 'the walk has no journal'

database
psql -v ON_ERROR_STOP=1 <<'SQL'
CREATE ROLE ann LOGIN;
CREATE TABLE payments (id int PRIMARY KEY, amount numeric);
GRANT ALL ON payments TO ann;
INSERT INTO payments VALUES (1, 10), (2, 20);
SQL
@type 'scribe postgres setup'
scribe postgres compare "$DSN" --name shop
psql -v ON_ERROR_STOP=1 -U ann -c 'DELETE FROM payments WHERE id = 1'
psql -v ON_ERROR_STOP=1 -c "SELECT scribe_shop.set_user('ann@example.com'); UPDATE payments SET amount = 25"
psql -v ON_ERROR_STOP=1 -c 'INSERT INTO payments VALUES (3, 30)'
scribe postgres compare "$DSN" --name shop
scribe query shop/ --who ann --who ann@example.com --out shop.evidence
conclusive 2 shop.evidence
