package signon

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

func TestRoleOfGroups(t *testing.T) {
	roles := GroupRoles{"/ops/night:monitor", "acme:bots:service", "staff:member"}
	if err := roles.Check(); err != nil {
		t.Fatal(err)
	}
	for group, want := range map[string]string{
		"staff": "member", "/staff": "member", "/ops/night": "monitor", "acme:bots": "service",
		"/guests/staff": "", "/staff/former": "", "night": "", "acme": "", "former staff": "",
	} {
		if got := roles.roleOf(sso.Person{Groups: []string{group}}); got != want {
			t.Errorf("%s has the role %q, want %q", group, got, want)
		}
	}
}

func TestEveryPersonHasAUserName(t *testing.T) {
	long, seen := strings.Repeat("a.", 40), map[string]bool{}
	for _, at := range []string{long + "x@example.com", long + "y@example.com", "jörg.ö@example.com", "李", "王"} {
		name := userName(at)
		if err := access.CheckName("user", name); err != nil || seen[name] || name != userName(strings.ToUpper(at)) {
			t.Errorf("%s is called %s: %v", at, name, err)
		}
		seen[name] = true
	}
}
