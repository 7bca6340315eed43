# shellcheck shell=bash disable=SC2016
# All blocks of the JavaScript client's README are one program, which gets the variables that they assume.
@replace 'npm install ../scribe-ledger/clients/js' 'mkdir node_modules && ln -s "$PWD/clients/js" node_modules/scribe-ledger'
@type 'scribe serve'
@untyped 'npm test' "it runs the client's own tests"
@untyped localStorage 'it needs a browser'
@replace 'console.log(entry.index, entry.key, entry.text());' '{ console.log("watched", entry.key, entry.text()); break; }'
@save verifyReceipt offline.mjs
@save-all js blocks
scribe index add audit/shop user.name --time at
scribe describe audit/shop --time at --who user.name --what did
scribe put customers/1042/name Eve
scribe put audit/web '{"user":{"id":"u-1042"}}'
{
  echo "const bytes = new Uint8Array([1, 2]), readings = [{ id: 1, value: '17' }];"
  cat blocks/* | sed "/^const shown/i await ledger.put('customers/1042/address', '1 Main Street');"
  echo "const [receipt, key, value, vkey] = [found.receipt, 'invoice/42', '100 EUR', process.argv[2]];"
  cat offline.mjs
  echo "console.log('paged', (await auditPage()).events.length, 'verified', index === found.index, 'forgot', values);"
} >readme.mjs
node readme.mjs "$(cat ledger.vkey)" | tee printed
@prints 'paged 1 verified true forgot 2'
grep '^100 EUR [0-9]* 20' printed
grep -F "1 [ 'unproved' ]" printed
grep '^audit/shop 1 1 ' printed
grep -F 'watched invoice/42 100 EUR' printed
grep -F '1 values would be erased' printed
scribe verify march.evidence --vkey ledger.vkey --conclusive=false
scribe verify refunds.evidence --vkey ledger.vkey
