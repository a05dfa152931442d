package control

import (
	"context"
	"fmt"
	"maps"
)

// This file applies an access file, which declares roles, users and rooms (the records), to a cluster. ApplyFile
// exports the cluster's state, computes the steps that lead to the desired state (diff.go), checks them on a local
// copy (rehearsal.go), and executes them. The steps are separate API calls and not a transaction, so it then compares
// again, until no difference remains.

// limitedTo returns the records of f whose names also appear in at least one of files.
func (f File) limitedTo(files ...File) File {
	out := File{Roles: map[string]FileRole{}, Users: map[string]FileUser{}, Rooms: map[string]FileRoom{}}
	for _, other := range files {
		intersect(out.Roles, f.Roles, other.Roles)
		intersect(out.Users, f.Users, other.Users)
		intersect(out.Rooms, f.Rooms, other.Rooms)
	}
	return out
}

// intersect copies to out the records whose keys are also in names.
func intersect[T any](out, records, names map[string]T) {
	for name := range names {
		if r, ok := records[name]; ok {
			out[name] = r
		}
	}
}

// without returns the records of f whose names do not appear in other.
func (f File) without(other File) File {
	return File{Roles: subtract(f.Roles, other.Roles), Users: subtract(f.Users, other.Users),
		Rooms: subtract(f.Rooms, other.Rooms)}
}

// subtract returns the records whose keys are not in names.
func subtract[T any](records, names map[string]T) map[string]T {
	out := maps.Clone(records)
	for name := range names {
		delete(out, name)
	}
	return out
}

// applyRounds is how many times ApplyFile executes steps before it gives up. More than one round is needed only if
// records change concurrently.
const applyRounds = 3

// ApplyOptions configures [Client.ApplyFile].
type ApplyOptions struct {
	DryRun bool // check the steps and call done for each, but change nothing
	Prune  bool // delete records that are not in the file
	// Among, if set, limits the changes to records that appear in the applied file or in Among. With Prune, only
	// records in Among can then be deleted.
	Among *File
	// AddOnly leaves every role, user and room that exists as it is, and creates the others.
	AddOnly bool
}

// ApplyFile changes the cluster's roles, users and rooms to match want, and calls done after each step. It checks all
// steps first, and executes none if it finds that the cluster would reject one. A step that fails nevertheless does
// not undo the earlier steps.
func (c *Client) ApplyFile(ctx context.Context, want File, o ApplyOptions, done func(Step)) error {
	for round := 0; ; round++ {
		have, err := c.Export(ctx)
		if err != nil {
			return err
		}
		if o.AddOnly {
			want = want.without(have)
		}
		inScope := have
		if o.Among != nil {
			inScope = have.limitedTo(want, *o.Among)
		}
		steps := Diff(inScope, want, o.Prune)
		if len(steps) == 0 {
			return nil
		}
		if err := c.rehearse(ctx, have, want, steps); err != nil {
			return err
		}
		if o.DryRun {
			for _, s := range steps {
				done(s)
			}
			return nil
		}
		if round == applyRounds {
			return fmt.Errorf("another client changes the same records: %s", steps[0].Text)
		}
		// With AddOnly, another round could only add again what somebody has just deleted.
		if err := c.apply(ctx, steps, done); err != nil || o.AddOnly {
			return err
		}
	}
}

// apply executes the steps in order, and calls done after each. Consecutive steps that add users are combined into one
// import. It stops at the first error.
func (c *Client) apply(ctx context.Context, steps []Step, done func(Step)) error {
	for len(steps) > 0 {
		n := 1 // the number of steps that this iteration completes
		var err error
		if steps[0].add != nil {
			var users []UserAddRequest
			for n = 0; n < len(steps) && steps[n].add != nil; n++ {
				users = append(users, *steps[n].add)
			}
			var imported Import
			imported, err = c.ImportAll(ctx, users, ImportOptions{})
			n = imported.Decided // the leading users that exist now; an error is reported for the next one
		} else if err = steps[0].do(ctx, c); err != nil {
			n = 0
		}
		for _, s := range steps[:n] {
			done(s)
		}
		if steps = steps[n:]; err != nil {
			return fmt.Errorf("%s: %w", steps[0].Text, err)
		}
	}
	return nil
}
