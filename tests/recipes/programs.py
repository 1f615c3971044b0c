"""Java programs with the libraries of a profile of pom.xml, and other processes."""

import os
import subprocess
import zlib

from chronik_tests.command import CACHE, QUICK_JVM
from chronik_tests.waiting import PATIENCE, wait_until

from page import HERE

JVM_FLAGS = [QUICK_JVM, "-XX:+UseSerialGC", "-Xmx512m"]


def libraries(profile):
    """Fetches the jars once, and returns their directory."""
    pom = HERE / "pom.xml"
    jars = CACHE / f"java/recipes-{profile}-{zlib.crc32(pom.read_bytes())}"
    if not jars.exists():
        fetched = jars.with_suffix(".new")
        goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={fetched}"]
        variables = os.environ | {"MAVEN_OPTS": " ".join([*JVM_FLAGS, os.environ.get("MAVEN_OPTS", "")])}
        subprocess.run(["mvn", "-B", "-q", "-f", pom, f"-P{profile}", *goal], env=variables, check=True)
        fetched.rename(jars)
    return jars


def java(profile):
    """The start of a command. The name of a class or of a source file follows."""
    return ["java", *JVM_FLAGS, "-cp", f"{libraries(profile)}/*"]


def compiled(profile, folder, *sources):
    """Compiles into `folder`, and returns the command that runs the first source."""
    path = f"{libraries(profile)}/*"
    subprocess.run(["javac", f"-J{QUICK_JVM}", "--release=25", "-cp", path, "-d", folder, *sources], check=True)
    return ["java", *JVM_FLAGS, "-cp", f"{folder}:{path}", sources[0].stem]


def output(*command, **options):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=PATIENCE, **options).stdout


class Service:
    """A process that must keep running. It works in `folder`, and writes its log there."""

    def __init__(self, folder, name, command):
        self.log = folder / f"{name}.log"
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=log, stderr=log)

    def wait_until(self, what, condition):
        def checked():
            assert self.process.poll() is None, f"it has ended: see {self.log}"
            return condition()

        return wait_until(f"{what} (see {self.log})", checked)

    def stop(self):
        self.process.kill()
        self.process.communicate()
