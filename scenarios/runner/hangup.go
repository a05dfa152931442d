package runner

import (
	"context"
	"os/exec"
)

// ignoringHangups returns a command that starts with SIGHUP ignored. Ginkgo has no handler for that signal, so a
// SIGHUP to the whole job would end the suite before it has kept its evidence. chaos interrupts the suite instead.
func ignoringHangups(ctx context.Context, program string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "sh", append([]string{"-c", `trap '' HUP; exec "$@"`, "sh", program}, args...)...)
}
