package hosts

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const probeTimeout = 30 * time.Second

// userNamespaceProblem returns the reason why mmdebstrap, which builds a host's root file system, cannot create a user
// namespace. It returns "" if mmdebstrap can, or if this process is root and so needs no namespace.
var userNamespaceProblem = sync.OnceValue(func() string {
	if os.Geteuid() == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	// Probe with mmdebstrap itself, because AppArmor grants user namespaces per program.
	out, err := exec.CommandContext(ctx, "mmdebstrap", "--unshare-helper", "unshare", "--mount", "true").CombinedOutput()
	if err == nil {
		return ""
	}
	firstLine, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Sprintf("mmdebstrap cannot create the user namespace that it needs to build a host's root file system "+
		"(%v: %s); to allow it: %s", err, firstLine, namespaceFix(os.DirFS("/proc/sys")))
})

// namespaceFix returns a shell command that should let the user create user namespaces. sysctl is the tree at
// /proc/sys. If no sysctl forbids them, namespaceFix assumes that the user has no subordinate UIDs and GIDs.
func namespaceFix(sysctl fs.FS) string {
	for _, s := range []struct{ name, restricted, permitted string }{
		{"kernel.apparmor_restrict_unprivileged_userns", "1", "0"}, // Ubuntu 24.04
		{"kernel.unprivileged_userns_clone", "0", "1"},
		{"user.max_user_namespaces", "0", "15000"},
	} {
		value, _ := fs.ReadFile(sysctl, strings.ReplaceAll(s.name, ".", "/")) // not every kernel has every setting
		if strings.TrimSpace(string(value)) == s.restricted {
			return "sudo sysctl -w " + s.name + "=" + s.permitted
		}
	}
	return `sudo usermod --add-subuids 1000000-1065535 --add-subgids 1000000-1065535 "$USER"`
}
