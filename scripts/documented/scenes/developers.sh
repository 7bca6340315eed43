# shellcheck shell=bash
@replace 'scribe & ' 'scribe serve '
@type 'scribe serve'
@save scribe_ledger.connect first.py
@save 'def transfer' transfer.py
@save 'ledger.append(' events.py
@save 'def audit_page' paging.py
echo 'events, cursor = audit_page(); assert len(events) == 2 and not (cursor and audit_page(cursor)[0])' >>paging.py
@save 'def delete_order' delete.py
echo 'delete_order(7, ledger.get("orders/7").index, "ann", "request-1"); ledger.put("orders/7", "back")' >>delete.py
cat first.py transfer.py events.py paging.py delete.py | python3
@type --proved
