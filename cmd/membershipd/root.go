package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/buildinfo"
)

// version is set by the linker in releases.
var version string

func newRoot(getenv func(string) string) *cobra.Command {
	root := &cobra.Command{
		Use:   "membershipd",
		Short: "A node of a unibus cluster, and the tool that administers one",
		Long: `membershipd is the daemon of the unibus message bus: nats-server with JetStream
and a replicated control plane in one process. "serve" runs one node, and "dev"
runs a local three-node cluster for experiments. The other commands administer a
running cluster through any of its nodes.

Exit codes: 0 success, 1 refused or failed, 2 wrong usage or settings.`,
		SilenceErrors: true, SilenceUsage: true,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return fmt.Errorf("a command is missing: see membershipd --help")
		},
	}
	root.CompletionOptions.HiddenDefaultCmd = true
	root.AddCommand(newServe(getenv), newStatus(getenv), newUser(getenv), newRole(getenv), newRoom(getenv),
		newApply(getenv), newExport(getenv), newBackup(getenv), newRestore(getenv), newRecover(getenv),
		newMove(getenv), newResolve(getenv), newWorkarounds(), newDev(getenv),
		newMirror(getenv), newAudit(getenv), newNode(getenv), newKey(), newSetting(getenv), newScale(getenv))
	buildinfo.AddVersion(root, version)
	return root
}
