package membershipd

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

func TestFailedCheckLeavesTheDataDirectoryAlone(t *testing.T) {
	t.Parallel()
	for _, refusal := range []error{seam.ErrServerMismatch, seam.ErrUntested} {
		cfg := newInProcess(t, nil).confs[0]
		cfg.checkSeam = func(bool) (bool, error) { return true, refusal }
		// Both commands would lock this directory, and finish its recovery.
		putFiles(t, cfg.DataDir, ownerOfN1, identityFile, "jetstream.recovering/previous/jetstream/block")
		before := listFiles(t, cfg.DataDir)
		d, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
		_, errRecover := Recover(ctx, cfg)
		errRun := d.Run(ctx)
		cancel()
		for _, err := range []error{errRecover, errRun} {
			if !errors.Is(err, refusal) || errors.Is(err, ErrConfig) != errors.Is(refusal, seam.ErrUntested) {
				t.Errorf("got %v, want %v", err, refusal)
			}
		}
		if after := listFiles(t, cfg.DataDir); !slices.Equal(before, after) {
			t.Errorf("%v: the directory now has %q", refusal, after)
		}
	}
}

// The node shows all this while it still waits for the others.
func TestNodeShowsItsWorkarounds(t *testing.T) {
	t.Parallel()
	var log lockedBuffer
	c := newInProcess(t, func(cfg *Config) {
		cfg.DisableWorkaround, cfg.AllowUntestedServer = []string{"write-error"}, true
		cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
		cfg.checkSeam = func(allowed bool) (untested bool, err error) { return allowed, nil }
	})
	putFiles(t, c.confs[0].DataDir, "", failedFile, "jetstream/block")
	c.start(0)
	untilTrue(t, "the node waits", func() bool { return c.nodes[0].evaluator.View().Facts.Gathering })
	get := func(path string) string {
		resp, err := http.Get("http://" + c.confs[0].HTTPListen + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			t.Fatal(err)
		}
		return strings.Join(strings.Fields(string(body)), " ")
	}
	for text, wants := range map[string][]string{
		log.tail(): {`disabled" node=n1 name=write-error harm=outage`, "not tested with this nats-server"},
		get("/statusz"): {`"untested": true`, `{ "name": "write-error", "state": "off", "actions": 0 }`,
			`{ "name": "kill-unsynced", "state": "on", "actions": 1 }`},
		get("/metrics"): {`unibus_workaround_enabled{name="write-error"} 0`,
			`unibus_workaround_enabled{name="kill-unsynced"} 1`, `unibus_workaround_actions_total{name="kill-unsynced"} 1`},
	} {
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%s is missing in\n%s", want, text)
			}
		}
	}
}

// The bug itself takes a failed fsync and then a power failure, which only a simulation has.
//
//workaround:unit kill-unsynced
func TestNoteOfAFailureWaitsForTheRewrite(t *testing.T) {
	t.Parallel()
	d, _, err := unstarted(t, func(*Config) {})
	off, errOff := newWorkarounds([]string{"kill-unsynced"})
	if err := errors.Join(err, errOff); err != nil {
		t.Fatal(err)
	}
	putFiles(t, d.cfg.DataDir, "record", "jetstream/block")
	d.store.noteFailure()
	note := filepath.Join(d.cfg.DataDir, failedFile)
	if err := d.store.rewriteAfterFailure(workaround.NewContext(t.Context(), off)); err != nil || pathMissing(note) {
		t.Errorf("a start without the workaround takes the note: %v", err)
	}
	if err := d.store.rewriteAfterFailure(t.Context()); err != nil || !pathMissing(note) {
		t.Errorf("a start with the workaround leaves the note: %v", err)
	}
}

func TestIgnoredClockShowsAsDisabled(t *testing.T) {
	t.Parallel()
	for onClock, want := range map[string]bool{clock.StayOut: true, clock.Ignore: false} {
		set, err := Config{OnClock: onClock}.workarounds()
		if err != nil || set.On(workaround.ClockAge) != want {
			t.Errorf("--on-clock=%s: clock-age is on: %v, error %v", onClock, set.On(workaround.ClockAge), err)
		}
	}
}
