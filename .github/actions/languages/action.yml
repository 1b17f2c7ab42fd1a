name: Install Python, Node.js and Java
description: Installs the versions that the project requires, which are newer than those of Debian and of the runners.
runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
        package-manager-cache: false
    # From conda-forge, because the builds of setup-python need a newer C library than Debian 12 has.
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - shell: bash
      run: |
        prefix=$RUNNER_TOOL_CACHE/languages
        micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "python=$(<.python-version)" openjdk=25 maven
        export JAVA_HOME=$prefix/lib/jvm
        maven=3.10.3 # conda-forge's is older, and only fetches this one
        "$prefix/bin/mvn" --quiet --batch-mode dependency:copy -Dartifact="org.apache.maven:apache-maven:$maven:tar.gz:bin" -DoutputDirectory="$RUNNER_TEMP"
        tar -xzf "$RUNNER_TEMP/apache-maven-$maven-bin.tar.gz" -C "$prefix"
        printf '%s\n' "$prefix/bin" "$prefix/apache-maven-$maven/bin" >>"$GITHUB_PATH" # the last comes first
        echo "JAVA_HOME=$JAVA_HOME" >>"$GITHUB_ENV"
