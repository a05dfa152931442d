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

// lackingNamespace says why mmdebstrap gets no user namespace, or returns "". Root needs none.
var lackingNamespace = sync.OnceValue(func() string {
	if os.Geteuid() == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	// It must be mmdebstrap itself that asks: AppArmor decides by the program.
	out, err := exec.CommandContext(ctx, "mmdebstrap", "--unshare-helper", "unshare", "--mount", "true").CombinedOutput()
	if err == nil {
		return ""
	}
	said, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Sprintf("mmdebstrap gets no user namespace to build the system of a host (%v: %s); to allow it: %s", err,
		said, allowNamespace(os.DirFS("/proc/sys")))
})

// allowNamespace returns the command that lifts a restriction of the kernel. Without one, the user lacks the
// subordinate IDs.
func allowNamespace(sysctl fs.FS) string {
	for _, s := range []struct{ name, forbids, allows string }{
		{"kernel.apparmor_restrict_unprivileged_userns", "1", "0"}, // Ubuntu 24.04
		{"kernel.unprivileged_userns_clone", "0", "1"},
		{"user.max_user_namespaces", "0", "15000"},
	} {
		value, _ := fs.ReadFile(sysctl, strings.ReplaceAll(s.name, ".", "/")) // each kernel has only some
		if strings.TrimSpace(string(value)) == s.forbids {
			return "sudo sysctl -w " + s.name + "=" + s.allows
		}
	}
	return `sudo usermod --add-subuids 1000000-1065535 --add-subgids 1000000-1065535 "$USER"`
}
