package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/export"
)

const keptFindings = "../../scenarios/regress/testdata/"

func TestExportOfAFinding(t *testing.T) {
	f, err := explore.ReadFinding(keptFindings + "log-deleted.json")
	if err != nil {
		t.Fatal(err)
	}
	f.Build, f.Server, f.Errors = "/home/ann/nats-server", f.Build, []string{"n3: no space"}
	f.Detail = "lost\n```\n# \x1b[1m@all"
	file := filepath.Join(t.TempDir(), "finding.json")
	var out strings.Builder
	if err := errors.Join(f.Write(file), exportFinding(t.Context(), &out, io.Discard, []string{file})); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"### Observed behavior\n\n````text\nlost\n```\n#  [1m@all\n````\n", "n3: no space",
		"./nats-server, which states that it is nats-server@v2.15.3", "disk-full (restart: true) on n3", `"reseeds"`} {
		if !strings.Contains(out.String(), want) || strings.Contains(out.String(), "/home/ann") {
			t.Fatalf("want %q, and no path, in:\n%s", want, &out)
		}
	}
	if err := exportFinding(t.Context(), &out, io.Discard, []string{file, file}); !errors.Is(err, os.ErrExist) {
		t.Errorf("over a file: %v", err)
	}
	f.Build, f.Server, f.Workloads = "membershipd", "", []string{"users"}
	err = errors.Join(f.Write(file), exportFinding(t.Context(), &out, io.Discard, []string{file}))
	if !errors.Is(err, export.ErrNotServer) {
		t.Errorf("a finding of membershipd: %v", err)
	}
}
