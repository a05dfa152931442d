package redact

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

const token = "head-of-it.claims+of/the=user.signature"

func TestFormsOfASecret(t *testing.T) {
	index := newPieceIndex([]Secret{{"T", token}, {"PIN", "12345678"}, {"Q", `pass"word`}, {"ROW", "17"}})
	for text, want := range map[string]string{
		`"in.` + token + `.new"`:              `"in.[hidden:T].[hidden:T].[hidden:T].new"`,
		`"?t=` + url.QueryEscape(token) + `"`: `"?t=[hidden:T].[hidden:T].[hidden:T]"`,
		`"` + token[:20] + `~cut"`:            `"[hidden:T].[hidden:T]~cut"`,
		`[12345678,"12345678","row 17"]`:      `[12345678,"[hidden:PIN]","row 17"]`,
		`["pass\"word","pass\\\"word"]`:       `["[hidden:Q]","[hidden:Q]"]`,
		`"Basic dToxMjM0NTY3OA=="`:            `"Basic dTox[hidden:PIN]OA=="`,
	} {
		if got := string(index.hideInJSON([]byte(text))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestBundleLosesItsSecretsAndKeepsItsVerdicts(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for value, harmless := range map[string]bool{token: true, string(history.AppVerified): false} {
		b, err := bundle.Create(t.TempDir())
		must(err)
		log := filepath.Join(b.LogDir(), "api.log")
		must(os.WriteFile(log, []byte(value), 0o600))
		x := history.Traffic{At: 1, Kind: history.AppVerified, Subject: "rows", Outcome: history.Failed, Text: value}
		b.Recorder().Traffic(x)
		must(b.Abort())
		claim := reports.Claim{Spec: check.Of(check.Application{Aspect: check.AppEffects, Of: "rows"})}
		ev, err := Bundle(b.Dir(), reports.Evidence{NotExamined: []string{value}, Claims: []reports.Claim{claim}},
			&history.History{Traffic: []*history.Traffic{&x}}, []Secret{{"T", value}})
		must(err)
		sealed, err := bundle.Recorded(b.Dir()).Seal(ev)
		must(err)
		logged, err := os.ReadFile(log)
		must(err)
		all := string(logged) + sealed.History.Traffic[0].Text + ev.NotExamined[0]
		if strings.Contains(all, value) || (len(ev.Errors) == 0) != harmless {
			t.Errorf("%s: the bundle has %s, and the errors %q", value, all, ev.Errors)
		}
	}
}
