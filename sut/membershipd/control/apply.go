package control

import (
	"context"
	"fmt"
)

// among returns the records that one of the other files names, too.
func (f File) among(files ...File) File {
	out := File{Roles: map[string]FileRole{}, Users: map[string]FileUser{}, Rooms: map[string]FileRoom{}}
	for _, other := range files {
		intersect(out.Roles, f.Roles, other.Roles)
		intersect(out.Users, f.Users, other.Users)
		intersect(out.Rooms, f.Rooms, other.Rooms)
	}
	return out
}

func intersect[T any](out, records, names map[string]T) {
	for name := range names {
		if r, ok := records[name]; ok {
			out[name] = r
		}
	}
}

// applyRounds is how often ApplyFile compares. A second round finds what changed meanwhile.
const applyRounds = 3

// ApplyOptions change what ApplyFile does.
type ApplyOptions struct {
	DryRun bool // only check the steps, and call done
	Prune  bool // delete what the file does not name
	// Among limits the changes to what the file or this one names.
	Among *File
}

// ApplyFile changes the cluster until it has what the file says. It calls done after each step.
// It first checks all steps, and takes none if the cluster would refuse one.
func (c *Client) ApplyFile(ctx context.Context, want File, o ApplyOptions, done func(Step)) error {
	for round := 0; ; round++ {
		have, err := c.Export(ctx)
		if err != nil {
			return err
		}
		concerned := have
		if o.Among != nil {
			concerned = have.among(want, *o.Among)
		}
		steps := Diff(concerned, want, o.Prune)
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
		if err := c.apply(ctx, steps, done); err != nil {
			return err
		}
	}
}

// apply takes the steps in order, and calls done after each. It stops at the first error.
func (c *Client) apply(ctx context.Context, steps []Step, done func(Step)) error {
	for len(steps) > 0 {
		n := 1
		var err error
		if steps[0].add != nil {
			var users []UserAddRequest
			for n = 0; n < len(steps) && steps[n].add != nil; n++ {
				users = append(users, *steps[n].add)
			}
			var all Import
			all, err = c.ImportAll(ctx, users, ImportOptions{})
			n = all.Decided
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
