package text_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/text"
)

func TestWrap(t *testing.T) {
	for s, want := range map[string]string{
		"":                    ">\n",
		"one two three four":  "> one two\n  three four\n",
		"after 12.5 ms, then": "> after\n  12.5 ms,\n  then\n",
		"abcdefghijklm n":     "> abcdefghij\n  klm n\n",
		"f(a=1,within=2)":     "> f(a=1,\n  within=2)\n",
		"注文注文注文":              "> 注文注文注\n  文\n",
		"in proofs/x.htm":     "> in\nproofs/x.htm\n",
	} {
		if got := text.Wrap("> ", s, 12); got != want {
			t.Errorf("%q: got %q, want %q", s, got, want)
		}
	}
}

func TestShellReadsAWrappedCommand(t *testing.T) {
	wrapped := text.WrapCommand("  ", `printf %s, 'my  own file' 'it'\''s so' "a \" b" --seed 7`, 20)
	got, err := exec.Command("sh", "-c", wrapped).Output()
	if want := `my  own file,it's so,a " b,--seed,7,`; string(got) != want || strings.Count(wrapped, "\n") < 4 {
		t.Errorf("%s prints %q (%v), want %q", wrapped, got, err, want)
	}
}
