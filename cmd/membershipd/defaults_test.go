package main

import (
	"flag"
	"testing"

	"github.com/unibus/unibus/cmd/internal/surface"
)

var recordDefaults = flag.String("record-defaults", "", "store the defaults of all flags as those of this `release`")

func TestReleasesKeepTheirDefaults(t *testing.T) {
	today := surface.DefaultsOf(newRoot(noEnv))
	if *recordDefaults != "" {
		if err := today.Record("testdata", *recordDefaults); err != nil {
			t.Fatal(err)
		}
	}
	if err := today.Check("testdata"); err != nil {
		t.Error(err)
	}
}
