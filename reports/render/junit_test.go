package render_test

import (
	"encoding/xml"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/sample"
)

func TestJUnit(t *testing.T) {
	ev := sample.Evidence("node-kill", sample.Intact(), sample.Positive("gone", "Nothing is acked.", check.NoAck{}),
		sample.Positive("open", "Open.", check.StreamAccounting{Target: "X"}),
		sample.Negative("silent", "Must fail.", "acked-missing", check.StreamAccounting{Target: "ORDERS"}))
	dir := sample.Seal(t, sample.SmallHistory(), ev)
	p := sample.Finish(t, dir)
	var doc struct {
		Suites []struct {
			Name     string `xml:"name,attr"`
			Tests    int    `xml:"tests,attr"`
			Failures int    `xml:"failures,attr"`
			Errors   int    `xml:"errors,attr"`
			Skipped  int    `xml:"skipped,attr"`
		} `xml:"testsuite"`
	}
	must(t, xml.Unmarshal(sample.Read(t, filepath.Join(dir, bundle.JUnitFile)), &doc))
	skipped := 0
	for _, x := range p.SelfTests {
		if x.Skipped {
			skipped++
		}
	}
	if s := doc.Suites[0]; s.Name != "node-kill" || s.Failures != 1 || s.Errors != 2 || s.Skipped != skipped ||
		s.Tests != 4+len(p.SelfTests) {
		t.Errorf("got %+v, %d self-tests", s, len(p.SelfTests))
	}
}
