package clientlib

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Built returns the absolute path of a directory that tools/install.sh builds, given its path in
// integration/stacks. It skips the test if the directory has not been built.
func Built(t testing.TB, dir string) string {
	t.Helper()
	path := filepath.Join(testkit.Root(), "integration", "stacks", dir)
	if _, err := os.Stat(filepath.Join(path, ".built")); err != nil {
		testkit.Unavailable(t, "%s is not built: run tools/install.sh frameworks stacks", dir)
	}
	return path
}

// Python returns the command line that runs a script with the packages that integration/stacks
// pins, and without those that Debian has installed.
func Python(t testing.TB, script string) []string {
	t.Helper()
	return []string{"env", "PYTHONPATH=" + Built(t, "python/target"), "/usr/bin/python3", "-S", script}
}

// Java returns the command line that runs a class from a directory that Built accepts. The JVM is
// tuned to start quickly and to share the machine with many others.
func Java(t testing.TB, dir, class string) []string {
	t.Helper()
	return []string{
		"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xms96m", "-Xmx96m",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
		"-Dspring.backgroundpreinitializer.ignore=true",
		"-cp", fmt.Sprintf("%[1]s/classes:%[1]s/lib/*", Built(t, dir)), class,
	}
}

// SpringBoot returns the command line of the Spring application for a major version of Spring Boot.
// The application listens on the loopback port in $PORT. Append properties as --NAME=VALUE.
func SpringBoot(t testing.TB, major int) []string {
	t.Helper()
	return append(Java(t, fmt.Sprint("spring/target/boot", major), "shop.Application"),
		"--server.address=127.0.0.1", "--server.port=${PORT}",
		"--spring.main.banner-mode=off", "--logging.level.root=warn")
}
