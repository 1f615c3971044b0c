name: Languages of the tests
description: Installs Python, Go, Java, Maven, Node.js and GCC on Ubuntu, in the versions that the tests need.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v6
      with: {go-version: "1.27", cache-dependency-path: tests/go.sum}
    - uses: actions/setup-java@v5
      with: {distribution: temurin, java-version: "25"}
    - uses: actions/setup-node@v6
      with: {node-version: "26"}
    - name: Install Maven, with the runner's own
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        mvn -B -q dependency:copy -Dartifact="org.apache.maven:apache-maven:$VERSION:tar.gz:bin" -DoutputDirectory="$RUNNER_TEMP"
        tar -xzf "$RUNNER_TEMP/apache-maven-$VERSION-bin.tar.gz" -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
    - name: Install GCC
      shell: bash
      run: |
        sudo add-apt-repository -y ppa:ubuntu-toolchain-r/test
        sudo apt-get install -qy gcc-16
        for name in cc gcc; do sudo ln -sf /usr/bin/gcc-16 "/usr/local/bin/$name"; done
