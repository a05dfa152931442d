package faultd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/faults/faultd/internal/network"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// queueDepth is how many requests may wait in one queue before the next one is refused.
	queueDepth = 64
	// maxConcurrent bounds the calls that run outside the queues.
	maxConcurrent = 64
)

// Server answers the requests of one control stream.
type Server struct {
	Version string
	Daemon  []string     // names of the programs that may be the node's daemon
	DataDir string       // the node's data directory; "" refuses everything about files
	Cgroups string       // where the host's control groups are mounted; "" refuses limits
	Log     *slog.Logger // required
}

// A component answers the methods about one part of the node.
type component interface {
	handlers() []handler
}

// A leaseHolder is a component whose faults expire.
type leaseHolder interface {
	component
	renew() error // extends the leases that have not run out
	close() error // heals everything for good
}

var (
	_ leaseHolder = (*clock)(nil)
	_ leaseHolder = (*limits)(nil)
)

// A handler answers one method.
type handler struct {
	method string
	order  order
	answer func(context.Context, json.RawMessage) (any, error)
}

// order says which requests wait for each other.
type order int

const (
	concurrent   order = iota // runs at once
	faultOrder                // runs after earlier requests that set, clear or renew faults
	processOrder              // runs after earlier requests that signal the daemon or change its files
	orders
)

// handle binds a method to the function that answers it.
func handle[P, R any](m agent.Method[P, R], o order, f func(context.Context, P) (R, error)) handler {
	return handler{method: string(m), order: o, answer: func(ctx context.Context, raw json.RawMessage) (any, error) {
		p, err := decodeParams[P](raw)
		if err != nil {
			return nil, err
		}
		return f(ctx, p)
	}}
}

// A task is a call with the handler that answers it.
type task struct {
	call
	handler
}

// session serves one control stream.
type session struct {
	*Server
	ctx     context.Context // ends with the stream
	byName  map[string]handler
	leases  []leaseHolder
	network *network.Faults
	queues  [orders]chan task
	slots   chan struct{} // one token for each concurrent call

	writing sync.Mutex
	out     io.Writer
}

func (s *Server) newSession(ctx context.Context, out io.Writer) (*session, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, fmt.Errorf("open /proc: %w", err)
	}
	daemon := processes{proc: proc, names: s.Daemon}
	r := &session{
		Server: s, ctx: ctx, out: out, byName: map[string]handler{}, network: network.New(),
		slots: make(chan struct{}, maxConcurrent),
	}
	limits := newLimits(daemon, s.Cgroups)
	go limits.watch(ctx, func(err error) { s.Log.Warn("maintain limits", "error", err) })
	components := []component{
		r, &clock{proc: daemon}, limits, memory{root: s.Cgroups, proc: daemon}, daemon,
		storage{dir: s.DataDir, daemon: daemon}, &listeners{}, dialer{},
	}
	for _, c := range components {
		for _, h := range c.handlers() {
			r.byName[h.method] = h
		}
		if l, ok := c.(leaseHolder); ok {
			r.leases = append(r.leases, l)
		}
	}
	for o := faultOrder; o < orders; o++ {
		r.queues[o] = make(chan task, queueDepth)
		go r.work(r.queues[o])
	}
	return r, nil
}

// Serve answers requests until the stream or ctx ends, then heals everything. It returns nil at the
// end of the stream.
//
//	            +-> fault queue   (one by one) --+
//	in -> read -+-> process queue (one by one) --+-> write -> out
//	            +-> everything else, at once ----+
//
// A queue keeps the order of its requests: a fault must not be cleared before it is set. Requests
// that still wait when the stream ends are dropped, so that healing starts at once.
func (s *Server) Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, err := s.newSession(ctx, out)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- r.read(in) }()
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = ctx.Err()
	}
	failed := []error{r.network.Close()}
	for _, l := range r.leases {
		failed = append(failed, l.close())
	}
	if herr := errors.Join(failed...); herr != nil {
		return errors.Join(err, fmt.Errorf("heal all faults: %w", herr))
	}
	s.Log.Info("healed all faults: the control stream has ended")
	return err
}

func (r *session) handlers() []handler {
	return []handler{
		handle(agent.Hello, concurrent, r.hello), handle(agent.Renew, faultOrder, r.renewAll),
		handle(agent.SetNetworkFault, faultOrder,
			func(_ context.Context, p agent.NetworkFault) (agent.NetworkFaultState, error) {
				return r.network.Set(p)
			}),
		handle(agent.ReadNetworkFault, faultOrder,
			func(_ context.Context, p agent.FaultID) (agent.NetworkFaultState, error) { return r.network.Read(p.ID) }),
		handle(agent.ClearNetworkFault, faultOrder,
			func(_ context.Context, p agent.FaultID) (agent.None, error) {
				return agent.None{}, r.network.Clear(p.ID)
			}),
	}
}

func (r *session) hello(context.Context, agent.None) (agent.HelloResult, error) {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return agent.HelloResult{}, fmt.Errorf("read the kernel's release: %w", err)
	}
	return agent.HelloResult{
		Version: r.Version, PID: os.Getpid(), Kernel: unix.ByteSliceToString(u.Release[:]), Lease: agent.Lease.Seconds(),
	}, nil
}

func (r *session) renewAll(context.Context, agent.None) (agent.RenewResult, error) {
	renewed, err := r.network.Renew()
	errs := []error{err}
	for _, l := range r.leases {
		errs = append(errs, l.renew())
	}
	return renewed, errors.Join(errs...)
}

func (r *session) read(in io.Reader) error {
	lines := newLineReader(in)
	for {
		line, err := readLine(lines)
		switch {
		case errors.Is(err, errLineTooLong):
			r.write(0, nil, agent.BadRequest("%v", err))
			continue
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read request: %w", err)
		case len(line) == 0:
			continue
		}
		c, err := decodeCall(line)
		if err != nil {
			r.write(c.ID, nil, err)
			continue
		}
		r.dispatch(c)
	}
}

// dispatch never blocks: the reader must notice the end of the stream.
func (r *session) dispatch(c call) {
	h, ok := r.byName[c.Method]
	if !ok {
		r.write(c.ID, nil, agent.BadRequest("unknown method %q", c.Method))
		return
	}
	t := task{c, h}
	if h.order != concurrent {
		select {
		case r.queues[h.order] <- t:
		default:
			r.refuse(c)
		}
		return
	}
	select {
	case r.slots <- struct{}{}:
		go func() {
			defer func() { <-r.slots }()
			r.answer(t)
		}()
	default:
		r.refuse(c)
	}
}

// work answers the calls of one queue until the stream ends.
func (r *session) work(queue <-chan task) {
	for {
		select {
		case <-r.ctx.Done():
			return
		case t := <-queue:
			r.answer(t)
		}
	}
}

func (r *session) refuse(c call) {
	r.write(c.ID, nil, fmt.Errorf("too many requests: %s was not started", c.Method))
}

func (r *session) answer(t task) {
	result, err := t.answer(r.ctx, t.Params)
	r.write(t.ID, result, err)
}

// write sends one response. It ignores a failure: without a harness the reader ends.
func (r *session) write(id uint64, result any, err error) {
	resp := agent.Response{ID: id}
	if err != nil {
		resp.Error = &agent.Error{Code: codeOf(err), Text: err.Error()}
		r.Log.Warn("request failed", "id", id, "error", err)
	} else if resp.Result, err = json.Marshal(result); err != nil {
		resp.Error = &agent.Error{Code: agent.CodeFailed, Text: err.Error()}
	}
	line, err := json.Marshal(resp)
	if err != nil {
		r.Log.Error("encode response", "id", id, "error", err)
		return
	}
	r.writing.Lock()
	defer r.writing.Unlock()
	w := bufio.NewWriterSize(r.out, len(line)+1) // a single write: lines never mix
	_, _ = w.Write(append(line, '\n'))           // fits into the buffer: errors show in Flush
	if err := w.Flush(); err != nil {
		r.Log.Warn("write response", "id", id, "error", err)
	}
}

func codeOf(err error) agent.Code {
	var e *agent.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return agent.CodeFailed
}
