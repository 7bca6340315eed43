# shellcheck shell=bash
scribe serve
@type 'scribe cluster status'
