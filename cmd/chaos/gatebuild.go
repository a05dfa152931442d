package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file implements 'chaos gate --build-of'. The gate decides from proofs, the stored results of scenario runs,
// whether a build may be deployed. With --build-of it compiles that build itself, and demands that the proofs were
// made with a binary that has the same digest.

// resolveBuild builds the program that --build-of names, and sets --build to its digest. It does nothing if
// --build-of is membershipd but the policy is for another program, because 'make gate' passes membershipd by
// default.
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
	b, err := program.Resolve(ctx, f.buildOf, buildOptionsOf(chosen.Dirs))
	if err != nil {
		return fmt.Errorf("--build-of: %w", err)
	}
	f.build = b.Digest
	return nil
}

// buildOptionsOf returns the build options for the operating system that the nodes ran on, according to the first
// readable proof in dirs.
func buildOptionsOf(dirs []string) program.Options {
	for _, dir := range dirs {
		if p, err := bundle.ReadProof(dir); err == nil { // the gate reports unreadable proofs later
			env := p.Evidence.Env
			return program.Options{GOOS: cmp.Or(runner.GOOS(env.Backend), env.OS)}
		}
	}
	return program.Options{}
}
