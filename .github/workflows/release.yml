name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+", "v[0-9]+.[0-9]+.[0-9]+-*"]

permissions:
  contents: read

concurrency: release-${{ github.ref }}

env:
  VERSION: ${{ github.ref_name }}

jobs:
  test:
    uses: ./.github/workflows/test.yml
  lint:
    uses: ./.github/workflows/lint.yml
  vulnerabilities:
    uses: ./.github/workflows/vulnerabilities.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: # see test.yml
      image: buildpack-deps:bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the previous release
          persist-credentials: false
      - name: Later versions can test this one's data (docs/dev/releasing.md)
        run: |
          minor=$(echo "$VERSION" | cut -d. -f1,2)
          test -d "test/upgrade/testdata/$minor"
      - uses: ./.github/actions/debian
        with:
          cache: "false"
      - run: make release VERSION="$VERSION"
      - run: make release-test
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist/
          if-no-files-found: error

  # The only job that may write. It runs none of the project's code or dependencies.
  publish:
    needs: [test, lint, vulnerabilities, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write # the release
      packages: write # the image and the chart
      id-token: write # these two sign the provenance
      attestations: write
    env:
      REGISTRY: ghcr.io/holdfast-mq
    steps:
      - uses: actions/checkout@v6 # all of it: the chart links to the files in internal/operations/alerts/
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - name: Package the chart
        run: helm package deploy/helm/holdfast --version "${VERSION#v}" --app-version "${VERSION#v}" --destination chart
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: |
            dist/holdfast*
            chart/*.tgz
      - name: Push the image and the chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          archive=(dist/holdfast_*_image.tar)
          skopeo copy --all --preserve-digests "oci-archive:${archive[0]}" "docker://$REGISTRY/holdfast:${VERSION#v}"
          helm push chart/*.tgz "oci://$REGISTRY/charts"
      # This comes last, because it notifies people.
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          mapfile -t files < <(find dist chart -maxdepth 1 -type f ! -name NOTES.md)
          gh release create "$VERSION" --verify-tag --title "$VERSION" --notes-file dist/NOTES.md --prerelease="$PRERELEASE" "${files[@]}"
