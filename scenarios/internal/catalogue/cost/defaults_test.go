package cost

import (
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/spf13/pflag"
)

func TestChangedDefaultMustBeRecorded(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.String("memory", "128M", "a limit")
	flags.BoolP("enforce", "e", false, "rules")
	flags.Bool("the-longest-of-all-flags", true, "rules")
	flags.Duration("pause", time.Minute, "a `time`")
	flags.StringSlice("off", []string{"a"}, "names")
	flags.String("file", "", "a key (default DIR/key)")
	const serve = "membershipd serve --"
	for _, c := range []struct{ released, listed, want string }{
		{released: `memory = "128M"`},
		{released: `enforce = "false"`},
		{released: `pause = "1m0s"`},
		{released: `file = ""`},
		{released: `memory = "256M"`, want: `"128M"`},
		{released: `enforce = "true"`, want: `"false"`},
		{released: `the-longest-of-all-flags = "false"`, want: `"true"`},
		{released: `pause = "0s"`, want: `"1m0s"`},
		{released: `off = "[]"`, want: `"[a]"`},
		{released: `memory = "256M"`, listed: serve + `memory = "256M" -> "128M" # for "small" hosts`},
		{released: `enforce = "true"`, listed: serve + `enforce = "true" -> "false"`},
		{released: `memory = "256M"`, listed: serve + `memory = "256M" -> "64M"`, want: `"128M"`},
		{released: `memory = "256M"`, listed: "# " + serve + `memory = "256M" -> "128M"`, want: `"128M"`},
	} {
		changes, compared, err := unrecordedChanges(flags.FlagUsages(), fstest.MapFS{
			strings.Replace(releasedDefaultsGlob, "*", "release", 1): {Data: []byte(serve + c.released + "\n")},
			changedDefaultsFile: {Data: []byte(c.listed)},
		})
		if _, got, _ := strings.Cut(strings.Join(changes, ""), " -> "); got != c.want || compared != 1 || err != nil {
			t.Errorf("%+v: changes %q among %d flags, %v", c, changes, compared, err)
		}
	}
}
