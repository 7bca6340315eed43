module github.com/scribe-ledger/scribe-ledger/clients/go

go 1.27
