//go:build long

package ecosystem_test

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/guide"
)

// TestAccessGuide follows docs/access.md and then docs/control-api.md, which uses the same users, against
// 'membershipd dev'.
func TestAccessGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	daemon, err := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	// The test starts the cluster itself. The other two sections need installed hosts; the scenario
	// deploy-rehearsal covers single sign-on there.
	access, err := guide.Read("../../docs/access.md",
		"Start a development cluster", "Single sign-on", "Use the system account")
	if err != nil {
		t.Fatal(err)
	}
	api, err := guide.Read(controlDocument)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(daemon.Path, filepath.Join(dir, "membershipd")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "access.yaml"), []byte(access.Block("yaml")), 0o600); err != nil {
		t.Fatal(err)
	}
	path := dir + ":" + filepath.Dir(natsCommand(t)) + ":" + os.Getenv("PATH")

	ctx, cancel := context.WithTimeout(t.Context(), 2*bound)
	defer cancel()
	urls, keyFile := startDevCluster(ctx, t, daemon.Path)
	out, err := (access + api).Follow(ctx, dir, []string{"HOME=" + dir, "PATH=" + path, "NATS_TIMEOUT=20s",
		"NATS_URL=" + urls, "NATS_NKEY=" + keyFile, "UNIBUS_SERVER=" + urls, "UNIBUS_NKEY_FILE=" + keyFile})
	t.Log("\n" + out)
	if err != nil {
		t.Error(err)
	}
}

// startDevCluster runs 'membershipd dev' until ctx ends. It returns the nodes' URLs and the administrator's seed file.
func startDevCluster(ctx context.Context, t *testing.T, daemon string) (urls, keyFile string) {
	t.Helper()
	cmd := exec.CommandContext(ctx, daemon, "dev", "--json", "--data-dir", t.TempDir())
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = bound
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the error only says that ctx has ended
	var line struct {
		Event    string
		NkeyFile string `json:"nkey_file"`
		Nodes    []struct{ URL string }
		Error    struct{ Message string }
	}
	for events := json.NewDecoder(out); line.Event != "ready"; {
		if err := events.Decode(&line); err != nil {
			t.Fatalf("membershipd dev ended before it was ready: %v: %s", err, line.Error.Message)
		}
	}
	var all []string
	for _, n := range line.Nodes {
		all = append(all, n.URL)
	}
	return strings.Join(all, ","), line.NkeyFile
}
