# Builds and publishes a release for a tag such as v0.1.0. CONTRIBUTING.md says what the repository needs for that.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  wheels:
    strategy:
      matrix:
        # The checks below run on the oldest Ubuntu that the wheel supports.
        os: [ubuntu-22.04, ubuntu-22.04-arm, macos-14, windows-2022]
    runs-on: ${{ matrix.os }}
    env:
      PYTHON: python
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - run: python -m pip install build torch
      - run: bash release/build.sh wheel archive
      - run: bash release/check.sh wheel
      - run: bash release/check.sh archive
      - uses: actions/upload-artifact@v4
        with:
          name: archive-${{ matrix.os }}
          path: artifacts/release/archives
      - uses: actions/upload-artifact@v4
        with:
          name: wheel-${{ matrix.os }}
          path: artifacts/release/python

  rest:
    needs: wheels
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - uses: actions/download-artifact@v4
        with:
          name: wheel-ubuntu-22.04
          path: artifacts/release/python
      - run: python -m pip install build
      - run: bash release/build.sh notes sdist packages image site
      - run: bash release/check.sh packages
      - uses: actions/upload-pages-artifact@v3
        with:
          path: artifacts/release/site
      - uses: actions/upload-artifact@v4
        with:
          name: rest
          path: |
            artifacts/release
            !artifacts/release/site

  publish:
    needs: [tests, rest]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: rest
      - uses: actions/download-artifact@v4
        with:
          pattern: wheel-*
          merge-multiple: true
          path: python
      - uses: actions/download-artifact@v4
        with:
          pattern: archive-*
          merge-multiple: true
          path: archives
      - uses: actions/setup-dotnet@v4
        with:
          dotnet-version: 10.0.x
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --notes-file notes.md python/* archives/* nuget/* image.tar
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: python
      - run: dotnet nuget push "nuget/*.nupkg" --source "$SOURCE" --api-key "$KEY"
        env:
          SOURCE: ${{ vars.NUGET_SOURCE }}
          KEY: ${{ secrets.NUGET_API_KEY }}
      - if: vars.IMAGE != ''
        run: skopeo copy --dest-creds "$CREDENTIALS" docker-archive:image.tar "docker://$IMAGE:${GITHUB_REF_NAME#v}"
        env:
          IMAGE: ${{ vars.IMAGE }}
          CREDENTIALS: ${{ secrets.IMAGE_CREDENTIALS }}

  site:
    needs: publish
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      pages: write
      id-token: write
    steps:
      - uses: actions/deploy-pages@v4
