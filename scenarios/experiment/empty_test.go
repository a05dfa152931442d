package experiment_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

func TestAnEmptyFileIsRefused(t *testing.T) {
	for _, content := range []string{"", " \n", "# faults: [{fault: kill}]\n", "---\n", "null", "{}"} {
		if _, err := read(t, content); !strings.Contains(fmt.Sprint(err), ":1: the file is empty") {
			t.Errorf("%q gives %v", content, err)
		}
	}
}

func TestAFileThatTestsNothingCannotPass(t *testing.T) {
	const stream = "streams: [{name: S, subjects: [s]}]\n"
	for content, needsFault := range map[string]bool{
		"name: draft":                          true,
		"cluster: {size: 5}":                   true,
		"faults: []":                           true,
		"faults: [{fault: wait, for: 1s}]":     true,
		stream + "faults:\n# - {fault: kill}":  true,
		stream + "random:\n# for: 1m":          true,
		stream + "faults:\nrandom: {for: 10s}": true,
		"faults: [{fault: kill}]":              true,
		stream:                                 false,
		stream + "faults: []":                  false,
		"load: [{do: publish, to: S}]":         false,
	} {
		f, err := read(t, content)
		if err != nil {
			t.Fatalf("%q: %v", content, err)
		}
		claims, _, err := enginetest.DryRun(t, f.Scenario(), cluster.NATSServer, 1, false).Claims()
		if err != nil {
			t.Fatal(err)
		}
		got := slices.ContainsFunc(claims, func(c reports.Claim) bool {
			r, _ := c.Spec.Run(&history.History{})
			return r.Verdict == check.Inconclusive && r.Code == check.CodeNoFaults
		})
		if got != needsFault {
			t.Errorf("%q needs a fault to pass: %t, want %t", content, got, needsFault)
		}
	}
}
