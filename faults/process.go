package faults

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/unibus/unibus/sut/cluster"
)

// Kill sends SIGKILL. Healing starts the victims again.
func Kill() Constructor {
	return killConstructor(func(ctx context.Context, n cluster.Node, hitting func()) error {
		hitting()
		return n.Signal(ctx, syscall.SIGKILL) // does not wait for the backend, which may notice the exit later
	})
}

// killAndWait is Kill, but Inject returns when the backend has noticed the exit.
func killAndWait() Constructor {
	return killConstructor(func(ctx context.Context, n cluster.Node, hitting func()) error {
		return signalAndWait(ctx, n, syscall.SIGKILL, hitting)
	})
}

func killConstructor(inject injectFunc) Constructor {
	return stopConstructor("kill", inject,
		func(_, now nodeState, _ bool) presence { return stoppedBy(now, killed(now.State)) })
}

// Stop sends SIGTERM and waits for the exit. Healing starts the victims again.
func Stop() Constructor {
	return stopConstructor("stop", func(ctx context.Context, n cluster.Node, hitting func()) error {
		return signalAndWait(ctx, n, syscall.SIGTERM, hitting)
	}, func(_, now nodeState, _ bool) presence { return stoppedBy(now, now.ExitCode != exitKilled) })
}

// Restart stops the victims with SIGTERM and starts them again. It is in force while the new
// processes run.
func Restart() Constructor {
	return stopConstructor("restart", func(ctx context.Context, n cluster.Node, hitting func()) error {
		if err := signalAndWait(ctx, n, syscall.SIGTERM, hitting); err != nil {
			return err
		}
		return n.Start(ctx)
	}, func(before, now nodeState, healed bool) presence {
		switch {
		case !now.Running:
			return partial
		case !hasEnded(before, now) || healed: // the old process is gone for good: a running node is healed
			return absent
		default:
			return full
		}
	})
}

// OOMKill lowers the victims' memory limit until the kernel kills them. Healing starts them again
// without a limit.
func OOMKill() Constructor {
	return stopConstructor("oom-kill", func(ctx context.Context, n cluster.Node, hitting func()) error {
		m, ok := n.(cluster.MemoryLimited)
		if !ok {
			return fmt.Errorf("limit memory of %s: %w", n.ID(), ErrUnsupported)
		}
		hitting()
		return m.ExhaustMemory(ctx)
	}, func(_, now nodeState, _ bool) presence { return stoppedBy(now, now.OOMKilled && killed(now.State)) },
		cluster.CapMemory)
}

// stopConstructor makes faults that end the daemon. Healing starts it again.
func stopConstructor(name string, inject injectFunc, probe func(before, now nodeState, healed bool) presence,
	needs ...cluster.Capability) Constructor {
	kind := stateKind{read: processState, ready: requireRunning, inject: inject, heal: startAgain, probe: probe,
		affected: hasEnded}
	needs = append([]cluster.Capability{cluster.CapLifecycle}, needs...)
	return func(victims ...cluster.NodeID) Fault { return newStateFault(name, victims, kind, needs...) }
}

// Pause freezes the process with SIGSTOP. Its sockets stay open. Healing sends SIGCONT.
func Pause() Constructor {
	kind := stateKind{
		read: processState,
		ready: func(s nodeState) error {
			if s.Paused {
				return errors.New("the daemon is already paused")
			}
			return requireRunning(s)
		},
		inject: func(ctx context.Context, n cluster.Node, hitting func()) error {
			hitting()
			return n.Signal(ctx, cluster.SIGSTOP)
		},
		heal: func(ctx context.Context, n cluster.Node, before, now cluster.State) error {
			if !now.Running || !sameProcess(before, now) {
				return nil // the paused process has ended
			}
			if err := n.Signal(ctx, cluster.SIGCONT); !errors.Is(err, cluster.ErrNotRunning) {
				return err
			}
			return nil
		},
		probe: func(before, now nodeState, _ bool) presence {
			if now.Paused && !hasEnded(before, now) {
				return full
			}
			return absent
		},
		affected: func(_, now nodeState) bool { return now.Paused },
	}
	return func(victims ...cluster.NodeID) Fault {
		return newStateFault("pause", victims, kind, cluster.CapLifecycle)
	}
}
