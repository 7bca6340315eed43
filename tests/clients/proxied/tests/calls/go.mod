module scribe.invalid/proxied/calls

go 1.27

require github.com/scribe-ledger/scribe-ledger/clients/go v0.0.0

replace github.com/scribe-ledger/scribe-ledger/clients/go => ../../../../../clients/go
