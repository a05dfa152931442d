package sample

import (
	"encoding/xml"
	"html"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/verify"
)

// Outputs judges a run, and returns every report about it as a reader sees its text.
func Outputs(t T, h *history.History, ev reports.Evidence) (reports.Proof, map[string]string) {
	t.Helper()
	dir := Seal(t, h, ev)
	out := filepath.Dir(dir)
	p := Finish(t, dir)
	_, err := verify.Bundle(dir)
	must(t, err)
	must(t, outdir.WriteIndex(out, reports.RunInfo{ID: ev.Plan.Run}))
	matrix, err := render.Matrix{Columns: []render.MatrixColumn{{Build: "b", Proofs: []reports.Proof{p}}}}.HTML()
	must(t, err)
	junit := Read(t, filepath.Join(dir, bundle.JUnitFile))
	must(t, xml.Unmarshal(junit, new(struct{})))
	all := map[string]string{"why": p.Why,
		"headline": strings.Join(strings.Fields(render.Headline([]reports.Proof{p})), " ")}
	for name, b := range map[string][]byte{"matrix": matrix, "junit": junit,
		"report":  Read(t, filepath.Join(dir, bundle.ReportFile)),
		"index":   Read(t, filepath.Join(out, outdir.IndexHTML)),
		"summary": []byte(strings.ReplaceAll(string(Read(t, filepath.Join(out, outdir.IndexMarkdown))), `\`, "")),
	} {
		if strings.Contains(string(b), "<img") {
			t.Errorf("%s: text became markup", name)
		}
		all[name] = html.UnescapeString(string(b))
	}
	return p, all
}

// WantInOrder demands that every report has these texts, and has the first of each in this order.
func WantInOrder(t T, all map[string]string, texts ...string) {
	t.Helper()
	for name, s := range all {
		last := -1
		for _, want := range texts {
			at := strings.Index(s, want)
			if at <= last {
				t.Errorf("%s: %q is missing or comes too early", name, want)
			}
			last = at
		}
	}
}

// WantNowhere demands that no report matches the pattern.
func WantNowhere(t T, all map[string]string, pattern string) {
	t.Helper()
	for name, s := range all {
		if m := regexp.MustCompile(pattern).FindString(s); m != "" {
			t.Errorf("%s says %q", name, m)
		}
	}
}

// Drawn returns the HTML report of a proof that is in no bundle.
func Drawn(t T, p reports.Proof, h *history.History) string {
	t.Helper()
	b, err := render.ReportHTML(p, h, render.Logs{})
	must(t, err)
	return string(b)
}
