# Dpwa uses private members of the frameworks. This finds a release that breaks it before its users do.
name: Latest frameworks

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  integrations:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@v2
      - run: dotnet build -c Release src/Dpwa.Cli
      - run: bash tests/python.sh --latest
