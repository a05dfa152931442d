//go:build !wasip1

package explore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// FindingFormat names the layout of a finding.
const FindingFormat = "unibus-finding/3"

// A Finding is a run that fails, small enough for an issue. It gives the same run on every machine,
// as long as the build and the toolchain are the same.
type Finding struct {
	Format string `json:"format"`
	Target
	Digest string `json:"digest"` // of the build as a module for the simulation
	Hash   string `json:"hash"`   // of the whole run
	Failure
	Cause string `json:"cause,omitempty"` // see [Result.Cause]; older findings have none
	Run
}

// Finding describes one failure of a run.
func (s Setup) Finding(r Result, f Failure) Finding {
	return Finding{FindingFormat, s.Target, s.job.Build.Digest, r.Hash, f, r.Cause(f), r.Run}
}

// FindingFile is where a folder has the first finding with a [Failure.Name].
func FindingFile(dir, name string) string { return filepath.Join(dir, filepath.Base(name+".json")) }

// Write saves the finding.
func (f Finding) Write(file string) error { return writeJSON(file, f) }

// Save writes the finding to a new file in a folder, and returns its path: NAME.json, NAME-2.json
// and so on. A file that has this very finding is not written again.
func (f Finding) Save(dir string) (string, error) {
	b, err := json.MarshalIndent(f, "", " ")
	if err := cmp.Or(err, os.MkdirAll(dir, 0o755)); err != nil {
		return "", fmt.Errorf("save a finding: %w", err)
	}
	b = append(b, '\n')
	for n, path := 2, FindingFile(dir, f.Name()); ; n, path = n+1, FindingFile(dir, fmt.Sprintf("%s-%d", f.Name(), n)) {
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			_, err = file.Write(b)
			return path, errors.Join(err, file.Close())
		}
		if !errors.Is(err, os.ErrExist) {
			return "", fmt.Errorf("save a finding: %w", err)
		}
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, b) {
			return path, nil
		}
	}
}

// ReadFinding reads what Write has written, also in earlier versions.
func ReadFinding(file string) (f Finding, err error) {
	if err := readJSON(file, &f); err != nil {
		return f, err
	}
	if f.translate(); f.Format != FindingFormat {
		return f, fmt.Errorf("%s has the format %q, this version reads %q", file, f.Format, FindingFormat)
	}
	if err := f.check(); err != nil {
		return f, fmt.Errorf("%s: %w", file, err)
	}
	return f, nil
}

// check returns what is wrong with a run that a person may have edited.
func (r Run) check() error {
	if len(r.Reseeds) == 0 || r.Reseeds[0].At != 0 {
		return errors.New("the run has no seed for its beginning")
	}
	opts := Options{Workloads: r.Workloads, FaultsFor: time.Duration(r.FaultsFor),
		Stages: []string{cmp.Or(r.Stage, Running)}}
	for _, f := range r.Faults {
		if f.Node < 1 || f.Node > nodes || f.At < 0 || f.For < 0 || f.Step < 0 {
			return fmt.Errorf("this fault is not possible: %v", f)
		}
		opts.Kinds = append(opts.Kinds, f.Kind)
	}
	return opts.Check()
}

func writeJSON(file string, v any) error {
	b, err := json.MarshalIndent(v, "", " ")
	if err := cmp.Or(err, os.MkdirAll(filepath.Dir(file), 0o755)); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return os.WriteFile(file, append(b, '\n'), 0o644)
}

func readJSON(file string, v any) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := history.DecodeJSON(b, v); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return nil
}

// ErrPasses means that a finding does not fail here.
var ErrPasses = errors.New("this run does not fail in the same way")

// Output says what a replay writes. None of it changes the run.
type Output struct {
	Log     io.Writer // receives the output of all machines; nil for none
	Traffic bool      // Log also receives all that the machines send each other
	Dir     string    // for a bundle with a report; "" for none
}

// login is the line of the NATS protocol that has passwords and tokens.
var login = regexp.MustCompile(`CONNECT \{[^\r]*`)

// logSegment writes one line, which begins like those of the machines.
func (o Output) logSegment(s simulation.Segment) {
	data := login.ReplaceAll(s.Data, []byte("CONNECT {...}"))
	_, _ = fmt.Fprintf(o.Log, "%12.6f %s > %s %q\n", s.At.Seconds(), s.From, s.To, data) // as the world does
}

// Replay repeats the run of a finding. It returns ErrPasses if no failure of the run has the
// finding's name; [Result.Same] also compares the cause.
func Replay(ctx context.Context, s Setup, f Finding, out Output) (Result, error) {
	began, obs := time.Now(), observer{}
	if out.Dir != "" {
		obs.ended = func(harness *simulation.Machine) error { return s.writeBundle(harness, f, out.Dir, began) }
	}
	p, err := newPlayer(ctx, s, f.Start, out)
	if err != nil {
		return Result{}, err
	}
	res, err := p.repeat(ctx, f.Run, obs)
	if err == nil && res.Like(f.Failure) == nil {
		err = ErrPasses
	}
	return res, err
}
