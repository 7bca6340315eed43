# shellcheck shell=bash
@replace "python3 -m venv venv && . venv/bin/activate && pip install ../../clients/python 'pyjwt[crypto]' pytest\n" ''
@replace 'scribe serve & ' 'scribe serve '
@type 'scribe serve'
@type 'app.py keys'
@type 'shop.py pay'
@type 'shop.py worker'
eventually sh -c 'python shop.py log 1042 | grep invoice.paid'
@type 'shop.py log'
@prints invoice.paid
link=$(python app.py link) && link=${link#*#token=} && echo "${link%%&*}" >token
SCRIBE_SERVER=http://127.0.0.1:8001 scribe query t/1042/ --who user-17 --token-file token
@prints invoice.paid
@untyped 'app.py run' 'it needs a browser, as in tests/interop/sign-in'
@type 'scribe forget'
@type 'scribe retention set'
python shop.py log 1042
@prints '"events": []'
@save '[issuers.app]' 1.sample
@save 'def record' 2.sample
@save 'def deliver' 3.sample
@save 'def audit_page' 4.sample
@save 'def link' 5.sample
python - <<'PYTHON'
from pathlib import Path
example = "".join(path.read_text() for path in [*Path().glob("*.py"), Path("access.toml")])
for sample in Path().glob("*.sample"):
    for part in sample.read_text().split("\n\n\n"):
        assert part.strip() in example, f"the example lacks this sample:\n{part}"
PYTHON
@type pytest
