package process

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/pki"
)

var (
	_ cluster.Replaceable    = (*node)(nil)
	_ cluster.Reconfigurable = (*node)(nil)
)

// Reconfigure implements cluster.Reconfigurable.
func (n *node) Reconfigure(_ context.Context, changes cluster.Settings) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	f, err := n.config.Reconfigure(changes)
	if err != nil {
		return err
	}
	return pki.WriteFile(f.Path, f.Content)
}

// Replace implements cluster.Replaceable. A concurrent Start waits.
func (n *node) Replace(ctx context.Context, s cluster.Build) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if s.Kind != n.cluster.spec.Build.Kind {
		return fmt.Errorf("replace the program of %s with %s: %w", n.id, s.Kind, cluster.ErrOtherKind)
	}
	if err := checkProgram(s.Path); err != nil {
		return fmt.Errorf("replace the program of %s: %w", n.id, err)
	}
	release, err := n.keepStopped(ctx)
	if err != nil {
		return fmt.Errorf("replace the program of %s: %w", n.id, err)
	}
	defer release()
	n.replaced = s.Path
	return nil
}

// program returns the binary of the next start. The caller holds the lock.
func (n *node) program() string {
	if n.replaced != "" {
		return n.replaced
	}
	return n.cluster.spec.BuildOf(n.id).Path
}
