//go:build long

package main

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/control"
)

func (c testCluster) export() control.File {
	c.t.Helper()
	f, err := control.ParseFile([]byte(c.want(exitOK, "export")))
	noError(c.t, err)
	return f
}

// script runs one command per line.
func (c testCluster) script(lines string) {
	c.t.Helper()
	for line := range strings.Lines(lines) {
		c.want(exitOK, line)
	}
}

func TestRestoreKeepsRevocations(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "")
	c.addStreams()
	c.script("role put wide --publish a.> --publish b.>\nrole put retired --publish c.>")
	for user, role := range map[string]string{"bob": "wide", "eve": "member", "disabled": "member", "demoted": "admin",
		"rotated": "member", "retiree": "retired"} {
		c.want(exitOK, "user add "+user+" --role "+role+" --nkey "+c.newKey(user))
	}
	for _, room := range []string{"desk", "lobby", "vault", "attic"} {
		c.want(exitOK, "room create "+room+" --owner rosa --subject "+room+".>")
		c.script("room grant " + room + " bob --level member\nroom grant " + room + " eve --level member")
	}
	c.script("setting put motd monday\nbackup DIR/monday.tar")
	saved := c.export()

	c.script(`room revoke desk eve
		room revoke vault bob
		room grant lobby bob --level observer
		room delete attic
		role put wide --publish a.>
		setting put motd tuesday
		user disable disabled
		user set-role demoted member
		user delete retiree
		role delete retired
		user rotate rotated --nkey ` + c.newKey("new"))
	want := c.export()
	c.script("user delete bob\nuser delete disabled\nuser delete demoted\nuser delete rotated")
	c.want(exitOK, "restore DIR/monday.tar", "nothing was restored", "deleted users stay deleted")
	t.Log(c.want(exitOK, "restore DIR/monday.tar --access --deleted-users", "not restored: + room attic",
		"user retiree is not restored", "membershipd user enable rotated", "membershipd apply -f access.yaml"))
	for _, name := range []string{"demoted", "rotated"} {
		u := want.Users[name]
		u.Disabled = true
		want.Users[name] = u
	}
	if got := c.export(); !reflect.DeepEqual(got, want) {
		t.Errorf("after the restore the cluster has\n%+v\nwant\n%+v", got, want)
	}
	c.want(exitOK, "setting get motd", "tuesday")

	// The list of an interrupted restore does not undo a revocation either.
	made := strings.TrimSpace(strings.Split(c.want(exitOK, "backup verify DIR/monday.tar"), "made ")[1])
	pending := `{"backup":"` + made + `","grants":[{"room":"desk","user":"eve","level":"member"},` +
		`{"room":"desk","user":"rotated","level":"member"}]}`
	noError(t, os.WriteFile(filepath.Join(c.dir, "monday.tar.restoring-members"), []byte(pending), 0o600))
	c.want(exitOK, "restore DIR/monday.tar")
	if members := c.export().Rooms["desk"].Members; members["eve"] != "" || members["rotated"] == "" {
		t.Errorf("after a rerun the members are %v", members)
	}

	empty := startCluster(t, "")
	empty.want(exitOK, "restore "+filepath.Join(c.dir, "monday.tar"))
	if got := empty.export(); !reflect.DeepEqual(got, saved) {
		t.Errorf("after the restore the new cluster has\n%+v\nwant\n%+v", got, saved)
	}
	empty.want(exitOK, "setting get motd", "monday")
}
