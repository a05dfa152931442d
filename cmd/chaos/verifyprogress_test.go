package main

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestVerifyProgressGoesToStderr(t *testing.T) {
	dir := t.TempDir()
	writeBundle(t, filepath.Join(dir, "a"), false)
	writeBundle(t, filepath.Join(dir, "b"), false)
	for _, cmd := range []*cobra.Command{verifyCmd(), gateCmd(testClaims)} {
		var out, progress bytes.Buffer
		cmd.SetOut(&out)
		cmd.SetErr(&progress)
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs([]string{"--json", dir})
		err := cmd.Execute()
		if progress.String() != "verifying 1 of 2: a\nverifying 2 of 2: b\n" || !json.Valid(out.Bytes()) {
			t.Errorf("%s: %v, stderr %q, stdout %q", cmd.Name(), err, &progress, &out)
		}
	}
}

func TestVerifyProgressLeavesATerminalClean(t *testing.T) {
	var screen bytes.Buffer
	p := verifyProgress{w: &screen, columns: 24, erase: true, total: 1}
	p.begin("proofs/a\x1b\nlong-name")()
	if want := "verifying 1 of 1: a…\r" + strings.Repeat(" ", 20) + "\r"; screen.String() != want {
		t.Errorf("got %q, want %q", &screen, want)
	}
}
