//go:build long

package discover_test

import (
	"os"
	"strings"
	"testing"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/scenarios/runner"
)

// initWithDocker runs init on the files of a txtar archive, with the real engine.
func initWithDocker(t *testing.T, files string) (notes string) {
	t.Helper()
	if err := docker.Available(t.Context()); err != nil {
		t.Skipf("needs containers: %v", err)
	}
	t.Chdir(t.TempDir())
	var images runner.ImageReader
	defer func() {
		if err := images.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	return initWith(t, &images, files)
}

func TestConfigurationComesFromTheBuiltImage(t *testing.T) {
	// No engine has these releases, so each build uses the empty base.
	const (
		official = "-- Dockerfile --\nFROM nats:2.14.999\n"
		alpine   = "-- Dockerfile --\nFROM nats:2.14.999-alpine\n"
		sources  = "-- base/nats-server.conf --\nmax_payload: 100\n-- local/nats-server.conf --\nmax_payload: 200\n"
	)
	built := busWith("build: .") + sources
	for name, tc := range map[string]struct{ files, config string }{
		"working directory": {built + official + "WORKDIR /etc/nats\nCOPY base/nats-server.conf .\n", "base/"},
		"ignored file": {built + alpine + "COPY base/nats-server.conf /etc/nats\nCOPY local/ /etc/nats/\n" +
			"-- .dockerignore --\nlocal/*.conf\n-- local/.keep --\n", "base/"},
		"stages and arguments": {
			busWith("build: {context: ., target: run, args: {DIR: base}}") + sources + "-- Dockerfile --\n" +
				"FROM scratch AS files\nLABEL " + docker.LabelProject + "=1\nARG DIR=local\nCOPY $DIR /out\n" +
				"FROM scratch AS run\nCOPY --from=files /out/nats-server.conf /a.conf\n" +
				"ENTRYPOINT [\"/nats-server\"]\nCMD [\"-c\", \"a.conf\"]\n" +
				"FROM run\nCOPY local/nats-server.conf /a.conf\n", "base/"},
		"variable and include": {built + official + "ENV LIMIT=100\nCOPY a /nats-server.conf\nCOPY b /more.conf\n" +
			"-- a --\ninclude more.conf\n-- b --\nmax_payload: $LIMIT\n-- more.conf --\nmax_payload: 200\n", "chaos.d/"},
		"inline Dockerfile": {
			busWith(`build: {dockerfile_inline: "FROM nats:2.14.999\nCOPY base /"}`) + sources, "base/"},
		"image of another service": {"-- compose.yaml --\nservices:\n  a: {image: chaos-test/bus}\n" +
			"  b: {image: chaos-test/bus, build: ., scale: 0}\n" + sources + official + "COPY base /\n", "base/"},
	} {
		t.Run(name, func(t *testing.T) {
			wantPayload(t, initWithDocker(t, tc.files))
			if file := string(must(os.ReadFile("chaos.yaml"))); !strings.Contains(file, "config: "+tc.config) {
				t.Errorf("want a configuration in %s:\n%s", tc.config, file)
			}
		})
	}
}

func TestBuildThatNeedsAMissingImageStopsTheRun(t *testing.T) {
	notes := initWithDocker(t, busWith("build: .")+
		"-- Dockerfile --\nFROM nats:2.14.999\nRUN echo 'max_payload: 100' >/nats-server.conf\n")
	wantRefusal(t, notes, "docker pull nats:2.14.999")
}
