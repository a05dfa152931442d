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

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file runs a client library's tests against a three-node cluster. The conformance command does so once with
// membershipd and once with nats-server, and compares the outcomes.

const (
	nodes              = 3
	testTimeout        = 4 * time.Minute // of a top-level test
	nodeRequestTimeout = time.Minute
)

// side is one half of the comparison: it runs tests one at a time against either membershipd or nats-server. It
// reuses its cluster until a test fails or a node crashes.
type side struct {
	workspace
	backend cluster.Backend
	spec    cluster.Spec

	cluster cluster.Cluster // nil until a test needs a cluster
	up      [nodes]bool     // the nodes that should run
}

// nodeRequest is a test's request to stop or start nodes, sent by testdata/tester.go. Node indexes start at 0.
type nodeRequest struct{ Stop, Start []int }

// attempt runs a test once. After a failure or crash it saves the test's and nodes' logs in the directory logs,
// and discards the cluster.
// With replicate, the test's streams get three replicas. A failed test is part of the result, not an error.
func (s *side) attempt(ctx context.Context, t test, replicate bool, logs string) (attempt, error) {
	if err := s.ensureCluster(ctx); err != nil {
		return attempt{}, errors.Join(fmt.Errorf("start %s: %w", s.spec.Build, err), s.discardCluster(ctx, logs))
	}
	log, err := s.execute(ctx, t, replicate)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		return attempt{}, err
	}
	failed := err != nil
	convert := exec.CommandContext(ctx, s.programPath("test2json"))
	convert.Stdin = bytes.NewReader(log)
	events, err := convert.Output()
	if err != nil {
		return attempt{}, fmt.Errorf("test2json: %w", err)
	}
	outcomes, err := readOutcomes(t, events, failed)
	result := attempt{outcomes: outcomes, crash: s.crash(ctx)}
	if failed || result.crash != "" {
		const frame = "\x16" // marks lines for test2json
		err = errors.Join(err, writeFile(filepath.Join(logs, "test.log"), bytes.ReplaceAll(log, []byte(frame), nil)),
			s.discardCluster(ctx, logs))
	}
	return result, err
}

// ensureCluster starts a cluster unless the side already has one.
func (s *side) ensureCluster(ctx context.Context) (err error) {
	if s.cluster == nil {
		if s.cluster, err = s.backend.NewCluster(ctx, s.spec); err != nil {
			return err
		}
		return s.apply(ctx, nodeRequest{Start: []int{0, 1, 2}})
	}
	return nil
}

// discardCluster saves the nodes' logs in the directory logs, and closes the cluster.
func (s *side) discardCluster(ctx context.Context, logs string) error {
	c := s.cluster
	if c == nil {
		return nil
	}
	s.cluster, s.up = nil, [nodes]bool{}
	return errors.Join(c.Collect(ctx, logs), c.Close(ctx))
}

// execute runs a test in a child process and returns its output. The child sends node requests on file descriptor
// 3, and reads the replies from file descriptor 4.
func (s *side) execute(ctx context.Context, t test, replicate bool) ([]byte, error) {
	var urls []string
	for _, n := range s.cluster.Nodes() {
		urls = append(urls, n.Endpoints().Client)
	}
	requests, childRequests, errRequests := os.Pipe()
	childReplies, replies, errReplies := os.Pipe()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer func() {
		_ = errors.Join(childRequests.Close(), childReplies.Close(), requests.Close(), replies.Close())
	}()
	if err := errors.Join(errRequests, errReplies); err != nil {
		return nil, err
	}
	serving.Go(func() { s.serve(ctx, requests, replies) })
	cmd := exec.CommandContext(ctx, t.program, "-test.v=test2json", "-test.run=^"+t.function+"$",
		"-test.timeout="+testTimeout.String())
	cmd.Dir = t.dir
	cmd.ExtraFiles = []*os.File{childRequests, childReplies}
	cmd.Env = []string{"TMPDIR=" + s.tempDir(), "CONFORMANCE_URLS=" + strings.Join(urls, ","),
		"CONFORMANCE_NKEY_FILE=" + s.keyFile(), fmt.Sprint("CONFORMANCE_REPLICATE=", replicate),
		fmt.Sprint("CONFORMANCE_PAGING=", slices.Contains(pagingTests, t.function))} // too many streams to replicate
	return cmd.CombinedOutput()
}

// serve applies node requests until the pipe is closed. Each reply is the error text, or "" on success.
func (s *side) serve(ctx context.Context, requests io.Reader, replies io.Writer) {
	in := json.NewDecoder(requests)
	for {
		var req nodeRequest
		if in.Decode(&req) != nil {
			return
		}
		failure := ""
		if err := s.apply(ctx, req); err != nil {
			failure = err.Error()
		}
		_ = json.NewEncoder(replies).Encode(failure) // the test may have ended
	}
}

// apply stops and starts the requested nodes. If all nodes are then up, it waits until they are healthy and their
// replicas agree.
func (s *side) apply(ctx context.Context, req nodeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	err := await.Each(nodes, func(i int) error {
		switch n := s.cluster.Nodes()[i]; {
		case s.up[i] && slices.Contains(req.Stop, i):
			if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
				return err
			}
			s.up[i] = false
			return n.WaitExit(ctx)
		case !s.up[i] && slices.Contains(req.Start, i):
			s.up[i] = true
			return n.Start(ctx)
		}
		return nil
	})
	someNodeIsDown := slices.Contains(s.up[:], false)
	if err != nil || someNodeIsDown {
		return err
	}
	// Buckets is the number of KV buckets that the server creates for its own use. They must have all their replicas
	// too.
	want := observe.Want{Buckets: s.spec.Build.Kind.Server().Buckets(), Replicas: nodes}
	if p := observe.WaitConverged(ctx, s.cluster, want); !p.OK {
		return fmt.Errorf("the cluster does not converge: %s", p.Why)
	}
	return nil
}

// crash describes a node that exited unexpectedly or with a non-zero code. It returns "" if there is none.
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
