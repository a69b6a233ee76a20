#!/usr/bin/env bash
# Trains the original library's own example with this project's wheel: examples/pytorch-cifar/main.py, one worker for each
# CPU, started by the scripts that come with it. Changes only what today's PyTorch needs, and the number of epochs.
#
#   git clone https://github.com/loudinthecloud/dpwa
#   bash tests/original.sh dpwa DATA [EPOCHS]
#
# DATA has data_batch_1.bin and test_batch.bin of CIFAR-10. Needs what tests/python.sh needs. Ten minutes on two CPUs.
# DPWA_WHEEL may name a wheel, so that none is built.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,/^set/p' "$0" | sed '$d' >&2; exit 2; }
original=$(realpath "$1") data=$(realpath "$2") epochs=${3:-1}
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python=/usr/bin/python3
"$python" -c 'import torch, torchvision, yaml' 2> /dev/null || bash tests/install.sh python3-torch python3-torchvision python3-yaml

# Only the example, so that it cannot find the original library.
git -C "$original" archive HEAD examples/pytorch-cifar | tar x -C "$work"
"$python" -m pip install --quiet --target "$work/site" "${DPWA_WHEEL:-./python}"
cd "$work/examples/pytorch-cifar"
cp main.py original.py
sed -i 's/loss\.data\[0\]/loss.item()/; s/, volatile=True//' main.py
sed -i "s/start_epoch+200/start_epoch+$epochs/" main.py
diff original.py main.py || true

# torchvision would download all of CIFAR-10. This gives it the images that are here.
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
  # The last line is of the test, with all its images. Better than one of ten by chance.
  [[ $last =~ Acc:\ ([0-9]+)\..*\(([0-9]+)/([0-9]+)\) ]] && [ "${BASH_REMATCH[1]}" -ge 20 ] || status=1
done
[ $status = 0 ] || tail -30 output.txt
exit $status
