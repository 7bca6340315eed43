module github.com/scribe-ledger/scribe-ledger/benches/peers/append_drivers/go

go 1.27

require github.com/scribe-ledger/scribe-ledger/clients/go v0.0.0

replace github.com/scribe-ledger/scribe-ledger/clients/go => ../../../../clients/go
