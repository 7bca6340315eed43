# shellcheck shell=bash
scribe serve
scribe put shop/users/1 '{"name":"Ann","password":"hunter2"}'
scribe put shop/users/1 '{"name":"Ann"}'
@type --indexes-from
@prints '1 value erased, 0 keys deleted'
