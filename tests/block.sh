#!/usr/bin/env bash
# Prints the first code block in a documentation page that has the given language and contains the given text.
# Tests use it to run the same commands that readers do.
#
#   tests/block.sh PAGE LANGUAGE TEXT
#   tests/block.sh docs/guides/kubernetes.md sh 'kubectl apply'
awk -v start='```'"$2" -v text="$3" '
  $0 == start { inside = 1; code = ""; next }
  /^```$/ && inside { inside = 0; if (index(code, text)) { printf "%s", code; found = 1; exit } }
  inside { code = code $0 "\n" }
  END { exit !found }' "$(dirname "$0")/../$1" || { echo "$1 has no $2 block that contains '$3'" >&2; exit 1; }
