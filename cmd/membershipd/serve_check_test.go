package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestServeChecksAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "nats.conf")
	for _, c := range []struct {
		text, variable, want string
		code                 int
	}{
		{"max_payload: 2MB", "", "taken: max_payload\nThe file is valid.", exitOK},
		{"mqtt {}\nserver_name: a", "UNIBUS_NAME=b", "\n  " + path + ":2: server_name: the file says a", exitUsage},
		{"server_name: a", "UNIBUS_CLUSTER_PASS_FILE=pass", "--data-dir is required", exitUsage},
		{"", "UNIBUS_CHECK=true", "unknown variable", exitUsage},
	} {
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		code := run(t.Context(), []string{"serve", "-t", "-c", path}, []string{c.variable}, &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%q: exit code %d:\n%s", c.text, code, &out)
		}
	}
}
