#!/usr/bin/env bash
# Checks compatibility with the original library by running its example, examples/pytorch-cifar/main.py, with our Python package.
# The example's own scripts start one worker per CPU. It is patched only to run on current PyTorch and to train for fewer epochs.
#
#   git clone https://github.com/loudinthecloud/dpwa
#   bash tests/original.sh dpwa DATA [EPOCHS]
#
# DATA is a directory with data_batch_1.bin and test_batch.bin from CIFAR-10. The requirements are those of tests/wheel.sh.
# Takes about ten minutes on two CPUs. Set DPWA_WHEEL to use an existing wheel instead of building one.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,/^set/p' "$0" | sed '$d' >&2; exit 2; }
original=$(realpath "$1") data=$(realpath "$2") epochs=${3:-1}
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python=/usr/bin/python3
"$python" -c 'import torch, torchvision, yaml' 2> /dev/null || bash tests/install.sh python3-torch python3-torchvision python3-yaml

# Extract only the example, so that it cannot import the original library.
git -C "$original" archive HEAD examples/pytorch-cifar | tar x -C "$work"
builder=$(bash tests/python-environment.sh)
"$builder" -m pip install --quiet --no-build-isolation --no-index --no-compile --target "$work/site" "${DPWA_WHEEL:-./python}"
cd "$work/examples/pytorch-cifar"
cp main.py original.py
sed -i 's/loss\.data\[0\]/loss.item()/; s/, volatile=True//' main.py
sed -i "s/start_epoch+200/start_epoch+$epochs/" main.py
diff original.py main.py || true

# torchvision would download all of CIFAR-10. This replacement reads the local files instead.
cat > "$work/site/sitecustomize.py" << PYTHON
import sys
if sys.argv[0:1] != ["prepare.py"]:
    import numpy
    import torchvision
    from PIL import Image

    class CIFAR10:
        def __init__(self, root, train, download, transform):
            images = numpy.fromfile("$data/" + ("data_batch_1.bin" if train else "test_batch.bin"), numpy.uint8).reshape(-1, 3073)
            self.labels, self.images = images[:, 0].tolist(), images[:, 1:].reshape(-1, 3, 32, 32).transpose(0, 2, 3, 1)
            self.transform = transform

        def __len__(self):
            return len(self.labels)

        def __getitem__(self, index):
            return self.transform(Image.fromarray(self.images[index])), self.labels[index]

    torchvision.datasets.CIFAR10 = CIFAR10
PYTHON
export PYTHONPATH=$work/site
"$python" prepare.py
sed -i "s|python3|$python|" run.sh
./run.sh > output.txt 2>&1 || true

status=0
for log in logs/*.log; do
  last=$(grep -E '\] E[0-9]+ \| B' "$log" | tail -1 | sed 's/.*__main__\] *//')
  echo "$last"
  # The last line has the accuracy on the whole test set. Require 20 %, twice as much as guessing.
  [[ $last =~ Acc:\ ([0-9]+)\..*\(([0-9]+)/([0-9]+)\) ]] && [ "${BASH_REMATCH[1]}" -ge 20 ] || status=1
done
[ $status = 0 ] || tail -30 output.txt
exit $status
