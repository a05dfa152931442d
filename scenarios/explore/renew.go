package explore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/dustin/go-humanize/english"
)

// A finding is a failed simulated run that was saved with its seeds, so that it can be replayed exactly. This file lets
// 'chaos replay' reproduce a finding's failure even after the binaries have changed.

// Renew returns a finding that reproduces the failure of f with the current binaries, which is f itself if its replay
// still fails in the same way. A different harness, build or Go release turns the same seeds into a different run. In
// that case Renew tries the same faults with other random events ([Variations]), at most runs times, and reports its
// progress to log. If no such run reproduces the failure, it returns f and an error that wraps ErrPasses.
func Renew(ctx context.Context, s Setup, f Finding, runs int, log io.Writer) (Finding, error) {
	res, err := Replay(ctx, s, f, Output{})
	if err != nil && !errors.Is(err, ErrPasses) {
		return f, err
	}
	return s.renew(f, res, Variations(ctx, s, f.Run, runs), log)
}

// renew implements [Renew], given the results of the replay and of the variations. A result's Same method finds a
// failure with the finding's claim, code and cause, whereas Like ignores the cause.
func (s Setup) renew(f Finding, replayed Result, variations iter.Seq2[Result, error], log io.Writer) (Finding, error) {
	if replayed.Same(f) != nil {
		return f, nil
	}
	changed := "chaos or Go has changed since"
	if f.App != s.appDigest {
		changed = "the application has changed since"
	} else if f.Digest != s.job.Build.Digest {
		changed = "the build under test, or the Go that compiles it, has changed since"
	}
	_, _ = fmt.Fprintf(log, "the recorded run does not fail in the same way (%s): trying its faults with other "+
		"random events\n", changed)
	runs := 0
	otherCause := 0 // runs that fail the same claim with another cause
	if replayed.Like(f.Failure) != nil {
		otherCause++
	}
	for res, err := range variations {
		if err != nil {
			return f, err
		}
		runs++
		if same := res.Same(f); same != nil {
			_, _ = fmt.Fprintf(log, "run %d with other random events fails in the same way, and is used below\n", runs)
			return s.Finding(res, *same), nil
		}
		if res.Like(f.Failure) != nil {
			otherCause++
		}
	}
	err := fmt.Errorf("%w, nor %s %s with its faults and other random events", ErrPasses,
		english.PluralWord(runs, "does", "do"), english.Plural(runs, "run", ""))
	if otherCause > 0 {
		err = fmt.Errorf("%w; %s the same claim with a cause other than %q", err,
			english.Plural(otherCause, "fails", "fail"), f.Cause)
	}
	return f, err
}
