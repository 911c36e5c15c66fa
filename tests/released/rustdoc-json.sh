#!/bin/sh
# Makes rustdoc write the JSON that api.py reads. Cargo must not see the variable, because it would rebuild dependencies.
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json "$@"
