#!/usr/bin/env bash
# Trains with what release/build.sh has built, as a new user would: two workers, in an empty folder.
#
#   bash release/check.sh wheel       installs the wheel, and runs it without .NET on the PATH. PYTHON must have PyTorch and pip.
#   bash release/check.sh packages    builds the program of docs/quickstart-dotnet.md in a new project, from the packages
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
out=$root/artifacts/release
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/project"
cd "$work/project"

wheel() {
  local python; python=$(command -v "${PYTHON:-python3}")
  "$python" -m pip install --quiet --no-index --no-deps --target site "$out"/python/*.whl
  cat > train.py << 'PROGRAM'
import torch

import dpwa

dpwa.init()
points = torch.randn(4096, 8)
loader = torch.utils.data.DataLoader(torch.utils.data.TensorDataset(points, (points.sum(1) > 0).long()), 16, shuffle=True)
model = torch.nn.Linear(8, 2)
optimizer = torch.optim.SGD(model.parameters(), 0.1)
loader = dpwa.join(model, optimizer, loader, epochs=10)
for _ in range(loader.training.epoch, 10):
    for inputs, labels in loader:
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(model(inputs), labels).backward()
        optimizer.step()
loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
assert (model(points).argmax(1) == (points.sum(1) > 0)).float().mean() > 0.95
PROGRAM
  env -u DOTNET_ROOT PATH="$(dirname "$python")" PYTHONPATH=site "$python" -m dpwa run --workers 2 -- "$python" train.py
  test -s model.pt
}

packages() {
  export NUGET_PACKAGES=$work/cache
  local libtorch; libtorch=$(grep -m1 -oE 'libtorch-cpu-linux-x64 --version [0-9.]+' "$root/docs/quickstart-dotnet.md")
  dotnet new console --name MyTraining --output .
  dotnet new nugetconfig
  dotnet nuget add source "$out/nuget" --name dpwa --configfile nuget.config
  dotnet add package Dpwa.TorchSharp --prerelease
  # shellcheck disable=SC2086
  dotnet add package $libtorch
  dotnet tool install Dpwa.Cli --prerelease --tool-path tools
  bash "$root/tests/block.sh" docs/quickstart-dotnet.md csharp DpwaTorchAdapter > Program.cs
  dotnet build -c Release -o out -v quiet
  tools/dpwa run --workers 2 -- dotnet out/MyTraining.dll
  test -s model.dat
}

case ${1-} in
  wheel | packages) "$1" ;;
  *) echo "Name what to check: wheel or packages." >&2; exit 2 ;;
esac
echo "Two workers have trained and saved a model with the $1."
