package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// resolveBuild turns --build-of into --build. 'make gate' names the daemon by default, which says nothing about
// a policy for plain nats-server.
func (f *gateFlags) resolveBuild(ctx context.Context, args []string) error {
	if f.buildOf == "" {
		return nil
	}
	policy, _, err := f.loadPolicy()
	if err != nil {
		return err
	}
	otherProgram := policy.BuildKind != "" && policy.BuildKind != f.buildOf
	if f.buildOf == string(engine.DefaultKind) && otherProgram {
		return nil
	}
	chosen, err := gate.Gate{Policy: policy, CurrentName: scenarios.CurrentName}.Choose(args)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(f.progress, "building %s, to compare it with the proofs\n", f.buildOf)
	b, err := program.Resolve(ctx, f.buildOf, targetOf(chosen.Dirs))
	if err != nil {
		return fmt.Errorf("--build-of: %w", err)
	}
	f.build = b.Digest
	return nil
}

// targetOf returns the operating system of a run's nodes.
func targetOf(dirs []string) program.Options {
	for _, dir := range dirs {
		if p, err := reports.ReadProof(dir); err == nil { // or the gate reports it
			env := p.Evidence.Env
			return program.Options{GOOS: cmp.Or(runner.GOOS(env.Backend), env.OS)}
		}
	}
	return program.Options{}
}
