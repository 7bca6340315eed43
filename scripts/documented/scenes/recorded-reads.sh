# shellcheck shell=bash
scribe serve
@save record_reads access.toml
scribe access apply access.toml
