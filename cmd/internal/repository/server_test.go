package repository_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// fakeGo answers the Makefile's questions. It resolves only the name "newest", and cannot download that server's
// toolchain if OFFLINE is set.
const fakeGo = `#!/bin/sh
case "$*" in
*pins/choose*" newest") echo v2.99.0 go1.99.0 /pin ;;
version) [ -z "$OFFLINE" ] || { echo "go: download $GOTOOLCHAIN: no network" >&2; exit 1; } ;;
esac
`

func TestMakeEmbedsTheNewestServer(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("make"); err != nil || runtime.GOOS == "windows" {
		t.Skip("make is not installed")
	}
	script := filepath.Join(t.TempDir(), "go")
	if err := os.WriteFile(script, []byte(fakeGo), 0o600); err != nil {
		t.Fatal(err)
	}
	const (
		newest   = "server=v2.99.0 toolchain=go1.99.0\n"
		fallback = "cannot download go1.99.0: using the older nats-server in go.mod, which the gate does not approve\n" +
			"server= toolchain=\n"
		refusal = "no network); check GOPROXY"
	)
	for args, offline := range map[string]string{
		"chaos": fallback, "test": fallback, "gate": fallback, "lint": fallback, "chaos NATS=newest": refusal,
		"build": refusal, "daemon": refusal, "packages": refusal, "release": refusal, "nightly": refusal,
		"test build": refusal,
	} {
		for variable, want := range map[string]string{"OFFLINE=": newest, "OFFLINE=1": offline} {
			// The rule "show" runs first, and fails so that the real target does not run.
			const show = `--eval=show: ; @echo "server=$$EMBEDDED_NATS toolchain=$$GOTOOLCHAIN"; false`
			cmd := exec.CommandContext(t.Context(), "make",
				append([]string{show, "GO=sh " + script, "show"}, strings.Fields(args)...)...)
			cmd.Dir, cmd.Env = root, []string{"PATH=" + os.Getenv("PATH"), variable}
			out, _ := cmd.CombinedOutput() // it always fails
			said := string(out)
			if !strings.HasPrefix(said, want) && (want != refusal || !strings.Contains(said, want)) {
				t.Errorf("%s make %s says %q, want %q", variable, args, said, want)
			}
		}
	}
}
