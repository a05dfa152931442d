//go:build long

package program

import (
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/internal/pins"
)

// TestInstalledEmbedsTheChosenServer has a daemon that prints its server. The servers are folders.
func TestInstalledEmbedsTheChosenServer(t *testing.T) {
	const newer = "v2.99.0"
	require := func(v string) string { return fmt.Sprintf("require %s %s\nreplace %[1]s => ./%s\n", natsPackage, v) }
	contain(t, require(LatestServer), "", "")
	add := func(name, text string) { embeddedSource.(fstest.MapFS)[name] = &fstest.MapFile{Data: []byte(text)} }
	add("cmd/membershipd/main.go", `package main; import s "`+natsPackage+`"; func main() { print(s.V) }`)
	add(pins.Folder+"/"+newer+".mod", require(newer))
	add(pins.Folder+"/"+newer+".sum", "")
	for _, v := range []string{LatestServer, newer} {
		add(v+"/go.mod", "module "+natsPackage)
		add(v+"/s.go", `package s; const V = "`+v+`"`)
	}
	o := Options{Cache: t.TempDir()}
	for _, c := range []struct{ ofMake, sut, server, name string }{
		{"", "membershipd", LatestServer, "membershipd"},
		{"", "membershipd+newest", newer, "membershipd+" + newer},
		{newer, "membershipd", newer, "membershipd+" + newer},
		{newer, "membershipd+" + LatestServer, LatestServer, "membershipd+" + LatestServer},
	} {
		t.Setenv(pins.EnvVar, c.ofMake)
		b, err := Resolve(t.Context(), c.sut, o)
		if err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command(b.Path).CombinedOutput(); string(out) != c.server || b.Name() != c.name {
			t.Errorf("%+v: %s has the server %s (%v)", c, b.Name(), out, err)
		}
		if given, err := File(t.Context(), b.Kind, b.Path); given.Embeds != c.server {
			t.Errorf("%+v: as a file it is %+v (%v)", c, given, err)
		}
		if from, err := Previous(t.Context(), b, o); from.Embeds != PreviousEmbedded || from.Digest == b.Digest {
			t.Errorf("%+v: upgrades begin with %+v (%v)", c, from, err)
		}
	}
	if _, err := Resolve(t.Context(), "membershipd+v2.98.0", o); !errors.Is(err, pins.ErrNotPinned) {
		t.Errorf("a server without a pin: %v", err)
	}
}
