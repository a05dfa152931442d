package hosts

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestEachRestrictionOfUserNamespacesHasItsCommand(t *testing.T) {
	for _, c := range []struct{ file, value, want string }{
		{"kernel/apparmor_restrict_unprivileged_userns", "1\n", "kernel.apparmor_restrict_unprivileged_userns=0"},
		{"kernel/apparmor_restrict_unprivileged_userns", "0\n", "--add-subuids"},
		{"kernel/unprivileged_userns_clone", "0\n", "kernel.unprivileged_userns_clone=1"},
		{"user/max_user_namespaces", "0\n", "user.max_user_namespaces=15000"},
		{"user/max_user_namespaces", "100\n", "--add-subuids"},
	} {
		if got := namespaceFix(fstest.MapFS{c.file: {Data: []byte(c.value)}}); !strings.Contains(got, c.want) {
			t.Errorf("with %s at %q: got %q, want %q in it", c.file, c.value, got, c.want)
		}
	}
}
