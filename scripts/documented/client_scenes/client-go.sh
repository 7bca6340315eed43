# shellcheck shell=bash disable=SC2016
# The first block of the Go client's README is a program. Each other block becomes a function of a second one.
scribe serve
scribe index add audit/shop user.name --time at
scribe describe audit/shop --time at --who user.name --what did
scribe put customers/1042/name Eve
scribe put audit/web '{"user":{"id":"u-1042"}}'
mkdir try && cd try || exit
@save 'package main' main.go
@replace /path/to/scribe-ledger '"$OLDPWD"'
@type 'go mod init'
@prints '100 EUR is in the ledger at index'
@replace 'entry.Key, entry.Value)' 'entry.Key, entry.Value)\nbreak'
@replace 'Commit(ctx)' 'Commit(ctx)\nfmt.Println(len(entries), "committed")'
@replace '.Count() //' '.Count()\nfmt.Println(summary.Groups) //'
@replace 'shown, err :=' 'ledger.Put(ctx, "customers/1042/address", []byte("1 Main Street"))\nshown, err :='
@save-all go blocks
{
  echo 'package main
import ("context"; "errors"; "fmt"; "log"; "os"; "slices"; "time"; scribe "github.com/scribe-ledger/scribe-ledger/clients/go")
func check(err error) { if err != nil { log.Fatal(err) } }
func main() {
ctx, cursor := context.Background(), ""
ledger, err := scribe.Connect("http://127.0.0.1:8001", scribe.FirstUse("ledger.trust")); check(err)
found, err := ledger.Get(ctx, "invoice/42"); check(err)'
  for block in blocks/*; do printf 'check(func() error {\n%s\nreturn err\n}())\n' "$(cat "$block")"; done
  echo '}'
} >main.go
go run . | tee printed
@prints '1 [unproved]'
grep -F '1 committed' printed
grep '^audit/shop 1 1 ' printed
grep -F '[{refund 1}]' printed
scribe verify march.evidence --vkey ledger.trust --conclusive=false
scribe verify refunds.evidence --vkey ledger.trust
scribe erasure status T-17
@prints 'is done'
