package main

import (
	"flag"
	"runtime"
	"testing"

	"github.com/unibus/unibus/cmd/internal/surface"
)

var recordDefaults = flag.String("record-defaults", "", "store the defaults of all flags as those of this `release`")

func TestReleasesKeepTheirDefaults(t *testing.T) {
	// Some defaults come from the machine. The records are of four cores, and of variables that hold their own names.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	for _, name := range []string{"CREDS", "NKEY", "USER", "CA", "CERT", "KEY", "CONTEXT"} {
		t.Setenv("NATS_"+name, "$NATS_"+name)
	}
	today := surface.DefaultsOf(rootCmd())
	if *recordDefaults != "" {
		if err := today.Record("testdata", *recordDefaults); err != nil {
			t.Fatal(err)
		}
	}
	if err := today.Check("testdata"); err != nil {
		t.Error(err)
	}
}
