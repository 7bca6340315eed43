# shellcheck shell=bash
# Answers --help with the comment at the top of the script that sources this file.
if [[ ${1:-} == --help || ${1:-} == -h ]]; then
  sed -n '1d; /^#/!q; s/^# \{0,1\}//p' "$0"
  exit 0
fi
