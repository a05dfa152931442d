package main

import (
	"os"
	"testing"

	"github.com/unibus/unibus/cmd/internal/manual"
)

// Every command and flag of membershipd that a page shows exists.
func TestManual(t *testing.T) {
	pages, err := manual.Read(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	root := newRoot(noEnv)
	if err := pages.CheckCommands(root); err != nil {
		t.Error(err)
	}
	for _, wrong := range []string{"membershipd srve", "membershipd user ad", "membershipd user add --rol r"} {
		if (manual.Pages{"README.md": "`" + wrong + "`"}).CheckCommands(root) == nil {
			t.Errorf("%q is not caught", wrong)
		}
	}
}
