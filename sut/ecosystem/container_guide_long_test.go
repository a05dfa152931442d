//go:build long

package ecosystem_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/guide"
	"github.com/unibus/unibus/sut/knownbugs"
)

// fakeMake provides the daemon that the test has built, in place of "make daemon DAEMON=FILE".
const fakeMake = `#!/bin/bash
[[ $1 == daemon && $2 == DAEMON=* ]] && install -D "$BUILT_DAEMON" "${2#DAEMON=}"
`

// TestContainerGuide follows docs/container.md: it builds the image, runs three nodes, publishes a message, and reads
// the message back from new containers on the same volumes.
func TestContainerGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("starts containers")
	}
	if _, err := exec.LookPath("docker"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs Linux and the docker command")
	}
	if out, err := exec.CommandContext(t.Context(), "docker", "version").CombinedOutput(); err != nil {
		t.Skipf("the Docker engine does not answer: %v: %s", err, out)
	}
	nats, err := guide.NATSCommand()
	if errors.Is(err, guide.ErrNoModule) {
		t.Skip(err)
	}
	must(t, err)
	daemon, err := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	must(t, err)

	// The page's Docker objects and host ports are replaced, so that the test cannot touch those of a reader.
	name := "guide-" + strings.ToLower(rand.Text()[:8])
	prefixes := freePortPrefixes(t, 2)
	page, err := guide.Read("../../docs/container.md")
	must(t, err)
	page, err = page.Replace("demo", name,
		"127.0.0.1:422", "127.0.0.1:"+prefixes[0], "127.0.0.1:808", "127.0.0.1:"+prefixes[1])
	must(t, err)
	if knownbugs.DaemonLacksFixes(daemon.Embeds) { // as under plain 'go test'; the page builds with make
		page, err = page.Replace("docker run ", "docker run --env "+launch.TestCluster+" ")
		must(t, err)
	}
	t.Cleanup(func() { removeDockerObjects(t, name) })

	clone := t.TempDir()
	for _, file := range []string{"Dockerfile", "rootfs.sh"} {
		content, err := os.ReadFile(filepath.Join("../deploy/packages", file))
		must(t, err)
		must(t, os.MkdirAll(filepath.Join(clone, "sut/deploy/packages"), 0o755))
		must(t, os.WriteFile(filepath.Join(clone, "sut/deploy/packages", file), content, 0o755))
	}
	tools := t.TempDir()
	must(t, os.WriteFile(filepath.Join(tools, "make"), []byte(fakeMake), 0o755))
	env := []string{"PATH=" + tools + ":" + filepath.Dir(nats) + ":" + os.Getenv("PATH"), "NATS_TIMEOUT=20s",
		"BUILT_DAEMON=" + daemon.Path}
	for _, variable := range os.Environ() {
		if strings.HasPrefix(variable, "DOCKER_") || strings.HasPrefix(variable, "HOME=") {
			env = append(env, variable) // the docker command finds its engine with these
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := page.Follow(ctx, clone, env)
	t.Log("\n" + out)
	must(t, err)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// freePortPrefixes returns n numbers that each become a free loopback port when the digit 1, 2 or 3 is appended. The
// ports are below the range from which Linux picks ports for outgoing connections.
func freePortPrefixes(t *testing.T, n int) []string {
	t.Helper()
	free := func(port string) bool {
		l, err := net.Listen("tcp", "127.0.0.1:"+port)
		return err == nil && l.Close() == nil
	}
	var prefixes []string
	for number := 2000 + os.Getpid()%500*2; number < 3200; number++ {
		if prefix := strconv.Itoa(number); free(prefix+"1") && free(prefix+"2") && free(prefix+"3") {
			prefixes = append(prefixes, prefix)
		}
		if len(prefixes) == n {
			return prefixes
		}
	}
	t.Fatal("too few ports are free")
	return nil
}

// removeDockerObjects removes what the page leaves behind if a command fails before the page's own clean-up.
func removeDockerObjects(t *testing.T, name string) {
	nodes := []string{name + "-n1", name + "-n2", name + "-n3"}
	for _, args := range [][]string{
		append([]string{"rm", "--force"}, nodes...),
		append([]string{"volume", "rm"}, nodes...),
		{"network", "rm", name},
		{"image", "rm", "membershipd:" + name},
	} {
		out, err := exec.Command("docker", args...).CombinedOutput()
		if err != nil && t.Failed() { // after a pass, the objects are gone already
			t.Logf("docker %s: %v: %s", args[0], err, out)
		}
	}
}
