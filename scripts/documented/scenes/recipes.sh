# shellcheck shell=bash disable=SC2016
scribe serve
scribe policy show >policy.txt
mkdir cloudtrail kubernetes okta entra signins purview github google stripe nginx otel

# conclusive COUNT FILE: the file must be conclusive, and have that many results.
conclusive() {
  scribe verify "$2" --policy policy.txt --conclusive >verdict.txt
  grep "^$1 event" verdict.txt
}

# finds COUNT STREAM FLAG...: the same for a query of March 2026.
finds() {
  local file=${2//\//-}.evidence
  scribe query "${@:2}" --from 2026-03-01 --until 2026-04-01 --out "$file"
  conclusive "$1" "$file"
}

cat >cloudtrail/1.json <<'END'
{"Records":[
{"eventID":"1","eventTime":"2026-03-02T08:00:00Z","eventName":"ConsoleLogin","userIdentity":{"principalId":"AIDA1","userName":"ann"}},
{"eventID":"2","eventTime":"2026-03-02T08:01:00Z","eventName":"DeleteBucket","resources":[{"ARN":"arn:aws:s3:::reports"}],
 "userIdentity":{"principalId":"AROA1:ann@example.com","arn":"arn:aws:sts::111122223333:assumed-role/admin/ann@example.com"}},
{"eventID":"3","eventTime":"2026-03-02T08:02:00Z","eventName":"AssumeRole","userIdentity":{"invokedBy":"lambda.amazonaws.com"}},
{"eventID":"4","eventTime":"2026-02-02T08:03:00Z","eventCategory":"Insight"}]}
END
gzip cloudtrail/1.json
@type 'scribe append audit/aws'
finds 1 audit/aws --who ann
# Only this query's period covers the Insights event.
@replace '2026-03-01 --until 2026-04-01 --out aws' '2026-02-01 --until 2026-04-01 --out aws'
@type aws.evidence
conclusive 2 aws.evidence

cat >kubernetes/audit.log <<'END'
{"requestReceivedTimestamp":"2026-03-03T08:00:00.000001Z","verb":"list","requestURI":"/api/v1/pods","user":{"username":"ann"}}
{"requestReceivedTimestamp":"2026-03-03T08:01:00.000001Z","verb":"get","requestURI":"/healthz","user":{"username":"bob"}}
{"requestReceivedTimestamp":"2026-03-03T08:02:00.000001Z","verb":"list","requestURI":"/api/v1/secrets","user":{"username":"bob"},"impersonatedUser":{"username":"ann"}}
END
@replace /var/log/kubernetes/ kubernetes/
@type 'scribe append audit/k8s'
finds 2 audit/k8s --who ann

cat >okta/1.json <<'END'
[{"uuid":"1","published":"2026-03-04T08:00:00.000Z","eventType":"user.session.start","actor":{"id":"00u1","alternateId":"ann@example.com"},"target":null},
 {"uuid":"2","published":"2026-03-04T08:01:00.000Z","eventType":"user.lifecycle.suspend","actor":{"id":"00u2","alternateId":"bob@example.com"},"target":[{"alternateId":"ann@example.com"}]}]
END
@type 'scribe append audit/okta'
finds 1 audit/okta --who ann@example.com

cat >entra/1.json <<'END'
{"value":[
{"id":"1","activityDateTime":"2026-03-05T08:00:00.1234567Z","activityDisplayName":"Add user","targetResources":[{"id":"u2"}],
 "initiatedBy":{"app":null,"user":{"id":"u1","userPrincipalName":"ann@example.com"}}},
{"id":"2","activityDateTime":"2026-03-05T08:01:00.1234567Z","activityDisplayName":"Update group","targetResources":[{"id":"g1"}],
 "initiatedBy":{"app":null,"user":{"id":"u1","userPrincipalName":null}}},
{"id":"3","activityDateTime":"2026-03-05T08:02:00+00:00","activityDisplayName":"Update user","targetResources":[{"id":"u1"}],
 "initiatedBy":{"app":{"displayName":"Sync","servicePrincipalId":"s1"},"user":null}}]}
END
cat >signins/1.json <<'END'
{"value":[
{"id":"1","createdDateTime":"2026-03-06T08:00:00Z","userPrincipalName":"ann@example.com","userId":"u1","appDisplayName":"Mail","status":{"errorCode":0}},
{"id":"2","createdDateTime":"2026-03-06T08:01:00Z","userPrincipalName":"bob@example.com","userId":"u2","appDisplayName":"Mail","status":{"errorCode":50126}}]}
END
@type 'scribe append audit/entra'
finds 2 audit/entra --who ann@example.com --who u1
finds 1 audit/signins --who ann@example.com

cat >purview/1.csv <<'END'
RecordId,CreationDate,RecordType,Operation,UserId,AuditData
1,3/31/2026 11:59:59 PM,6,FileAccessed,ann@example.com,"{""CreationTime"":""2026-03-31T23:59:59"",""Operation"":""FileAccessed"",""UserId"":""ann@example.com"",""ObjectId"":""plan.docx""}"
2,4/1/2026 12:00:00 AM,6,FileDeleted,ann@example.com,"{""CreationTime"":""2026-04-01T00:00:00"",""Operation"":""FileDeleted"",""UserId"":""ann@example.com"",""ObjectId"":""plan.docx""}"
END
@type 'scribe append audit/m365'
finds 1 audit/m365 --who ann@example.com

cat >github/1.json <<'END'
[{"_document_id":"1","@timestamp":1773000000000,"action":"git.clone","actor":"ann","org":"example","repo":"example/shop"},
 {"_document_id":"2","@timestamp":1773000060000,"created_at":1773000060000,"action":"org.add_member","actor":"bob","org":"example","user":"ann"}]
END
@type 'scribe append audit/github'
finds 1 audit/github --who ann

cat >google/1.json <<'END'
{"items":[
{"id":{"time":"2026-03-09T08:00:00.000Z","uniqueQualifier":"1","applicationName":"drive"},"actor":{"email":"ann@example.com","profileId":"101"},"events":[{"name":"edit"},{"name":"rename"}]},
{"id":{"time":"2026-03-09T08:01:00.000Z","uniqueQualifier":"2","applicationName":"chrome"},"actor":{"profileId":"101"},"events":[{"name":"CHROME_OS_LOGIN_EVENT"}]},
{"id":{"time":"2026-03-09T08:02:00.000Z","uniqueQualifier":"3","applicationName":"groups"},"actor":{"key":"SYSTEM"},"events":[{"name":"remove_user"}]}]}
END
@type 'scribe append audit/google'
finds 2 audit/google --who ann@example.com --who 101

cat >stripe/1.json <<'END'
{"data":[
{"id":"evt_1","created":1773100000,"type":"customer.created","data":{"object":{"id":"cus_17"}}},
{"id":"evt_2","created":1773100060,"type":"charge.succeeded","data":{"object":{"id":"ch_1","customer":"cus_17"}}},
{"id":"evt_3","created":1773100120,"type":"charge.succeeded","data":{"object":{"id":"ch_2","customer":null}}},
{"id":"evt_4","created":1773100180,"type":"balance.available","data":{"object":{"object":"balance"}}}]}
END
@type 'scribe append billing/stripe'
conclusive 2 stripe.evidence

@untyped log_format 'the walk has no nginx; the lines below are in that format'
cat >nginx/access.json <<'END'
{"time":"2026-03-11T09:00:00+01:00","user":"ann","address":"192.0.2.1","method":"GET","uri":"/reports","status":200}
{"time":"2026-03-11T09:01:00+01:00","user":"","address":"192.0.2.2","method":"GET","uri":"/","status":200}
END
@replace /var/log/nginx/ nginx/
@type 'scribe append audit/web'
finds 1 audit/web --who ann

cat >otel/1.json <<'END'
{"resourceLogs":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},"scopeLogs":[{"logRecords":[
{"timeUnixNano":"1773300000000000000","eventName":"refund","attributes":[{"key":"user.id","value":{"stringValue":"ann"}}]},
{"timeUnixNano":"1773300060000000000","eventName":"login","attributes":[{"key":"user.id","value":{"stringValue":"bob"}}]}]}]}]}
END
@type 'scribe append audit/app'
finds 1 audit/app --who ann

@type march.evidence
conclusive 11 march.evidence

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
@type 'scribe describe shop/'
# The commits happen now, so the period also covers April's event from Microsoft 365.
@replace '--until 2026-04-01 --out all.evidence' '--until "$(date -u +%FT%T.%3NZ)" --out all.evidence'
@replace -@meta.source-operation=copy "'-@meta.source-operation=copy -@key:billing/stripe'"
@type all.evidence
conclusive 14 all.evidence
