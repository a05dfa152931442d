package docker_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/testcontainers/testcontainers-go"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster/program"
)

// bound is far above what anything here takes on a loaded machine.
const bound = 2 * time.Minute

// adminKey is a public key without a seed: these tests open no client connection.
const adminKey = "UAOEXEGERXGB6EJZF6GVSPIJVDQLNONK7FJGNNVBP67DIVUDSEPC4PFR"

const plainServer = "nats-server@" + program.LatestServer

const noEngineEnv = "UNIBUS_TEST_NO_ENGINE"

// engine is a second client, to inspect containers and to remove them without the backend.
func engine(t *testing.T) *testcontainers.DockerClient {
	t.Helper()
	cli, err := testcontainers.NewDockerClientWithOpts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cli.Close() })
	return cli
}

// runAgain runs one test of this binary in a process of its own.
func runAgain(t *testing.T, test string, env ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	began := time.Now()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run="+test, "-test.v")
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v after %v: %v\n%s", env, time.Since(began), err, out)
	}
}

func TestNoEngineIsOneSentence(t *testing.T) {
	if os.Getenv(noEngineEnv) != "" {
		err := docker.Available(t.Context())
		if !errors.Is(err, docker.ErrNoEngine) || strings.Contains(strings.TrimSpace(err.Error()), "\n") {
			t.Errorf("got %v, want one sentence with %v", err, docker.ErrNoEngine)
		}
		return
	}
	// The place of the engine is looked up once per process.
	closed, err := loopback.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = closed.Release() }()
	runAgain(t, "^TestNoEngineIsOneSentence$", noEngineEnv+"=1", "DOCKER_HOST=tcp://"+closed.Addr, "HOME="+t.TempDir())
	runAgain(t, "^TestNoEngineIsOneSentence$", noEngineEnv+"=1", "DOCKER_HOST=unix:///nonexistent/docker.sock",
		"HOME="+t.TempDir())
}
