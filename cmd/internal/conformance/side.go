package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	nodes        = 3
	testTimeout  = 4 * time.Minute // of a top-level test
	orderTimeout = time.Minute
)

// A side runs one test after the other on clusters of one program. It keeps a cluster until a test fails.
type side struct {
	workspace
	backend cluster.Backend
	spec    cluster.Spec

	cluster cluster.Cluster // nil until a test needs one
	up      [nodes]bool     // the nodes that should run
}

// An order is what a test asks for through testdata/tester.go. Nodes count from 0.
type order struct{ Stop, Start []int }

// try runs a test once. After a failure it keeps all logs in a folder.
func (s *side) try(ctx context.Context, t test, replicate bool, logs string) (try, error) {
	if err := s.open(ctx); err != nil {
		return try{}, errors.Join(fmt.Errorf("start %s: %w", s.spec.Build, err), s.discard(ctx, logs))
	}
	log, err := s.execute(ctx, t, replicate)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		return try{}, err
	}
	failed := err != nil
	convert := exec.CommandContext(ctx, s.program("test2json"))
	convert.Stdin = bytes.NewReader(log)
	events, err := convert.Output()
	if err != nil {
		return try{}, fmt.Errorf("test2json: %w", err)
	}
	outcomes, err := readOutcomes(t, events, failed)
	tried := try{outcomes, s.crash(ctx)}
	if failed || tried.crash != "" {
		const frame = "\x16" // marks lines for test2json
		err = errors.Join(err, writeFile(filepath.Join(logs, "test.log"), bytes.ReplaceAll(log, []byte(frame), nil)),
			s.discard(ctx, logs))
	}
	return tried, err
}

func (s *side) open(ctx context.Context) (err error) {
	if s.cluster == nil {
		if s.cluster, err = s.backend.NewCluster(ctx, s.spec); err != nil {
			return err
		}
		return s.obey(ctx, order{Start: []int{0, 1, 2}})
	}
	return nil
}

func (s *side) discard(ctx context.Context, logs string) error {
	c := s.cluster
	if c == nil {
		return nil
	}
	s.cluster, s.up = nil, [nodes]bool{}
	return errors.Join(c.Collect(ctx, logs), c.Close(ctx))
}

// execute runs a test in a process of its own, which sends its orders through a pipe.
func (s *side) execute(ctx context.Context, t test, replicate bool) ([]byte, error) {
	var urls []string
	for _, n := range s.cluster.Nodes() {
		urls = append(urls, n.Endpoints().Client)
	}
	orders, theirOrders, errOrders := os.Pipe()
	theirAnswers, answers, errAnswers := os.Pipe()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer func() { _ = errors.Join(theirOrders.Close(), theirAnswers.Close(), orders.Close(), answers.Close()) }()
	if err := errors.Join(errOrders, errAnswers); err != nil {
		return nil, err
	}
	serving.Go(func() { s.serve(ctx, orders, answers) })
	cmd := exec.CommandContext(ctx, t.program, "-test.v=test2json", "-test.run=^"+t.function+"$",
		"-test.timeout="+testTimeout.String())
	cmd.Dir, cmd.ExtraFiles = t.dir, []*os.File{theirOrders, theirAnswers}
	cmd.Env = []string{"TMPDIR=" + s.temp(), "CONFORMANCE_URLS=" + strings.Join(urls, ","),
		"CONFORMANCE_NKEY_FILE=" + s.keyFile(), fmt.Sprint("CONFORMANCE_REPLICATE=", replicate),
		fmt.Sprint("CONFORMANCE_PAGING=", slices.Contains(paging, t.function))}
	return cmd.CombinedOutput()
}

// serve answers each order with the text of its error, or "".
func (s *side) serve(ctx context.Context, orders io.Reader, answers io.Writer) {
	for in := json.NewDecoder(orders); ; {
		var o order
		if in.Decode(&o) != nil {
			return
		}
		failure := ""
		if err := s.obey(ctx, o); err != nil {
			failure = err.Error()
		}
		_ = json.NewEncoder(answers).Encode(failure) // the test may have ended
	}
}

// obey stops and starts nodes. If all run then, it waits until they are healthy and their replicas agree.
func (s *side) obey(ctx context.Context, o order) error {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	err := await.Each(nodes, func(i int) error {
		switch n := s.cluster.Nodes()[i]; {
		case s.up[i] && slices.Contains(o.Stop, i):
			if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
				return err
			}
			s.up[i] = false
			return n.WaitExit(ctx)
		case !s.up[i] && slices.Contains(o.Start, i):
			s.up[i] = true
			return n.Start(ctx)
		}
		return nil
	})
	if err != nil || slices.Contains(s.up[:], false) {
		return err
	}
	want := observe.Want{Buckets: s.spec.Build.Kind.Server().Buckets(), Replicas: nodes}
	if p := observe.WaitConverged(ctx, s.cluster, want); !p.OK {
		return fmt.Errorf("the cluster does not converge: %s", p.Why)
	}
	return nil
}

// crash describes a node that has ended by itself or with an error, or returns "".
func (s *side) crash(ctx context.Context) string {
	for i, n := range s.cluster.Nodes() {
		exits, errExits := n.(cluster.Watched).Exits(ctx)
		state, errState := n.State(ctx)
		if err := errors.Join(errExits, errState); err != nil {
			return err.Error()
		}
		for _, exit := range exits {
			if exit.Code != 0 {
				return fmt.Sprintf("%s exited with code %d", n.ID(), exit.Code)
			}
		}
		if s.up[i] && !state.Running {
			return fmt.Sprintf("%s does not run", n.ID())
		}
	}
	return ""
}
