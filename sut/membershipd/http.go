package membershipd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/monitor"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

const (
	httpHeaderTimeout = 5 * time.Second
	httpWriteTimeout  = 10 * time.Second
	httpIdleTimeout   = time.Minute
	httpStopTimeout   = 500 * time.Millisecond
)

// listenHTTP serves in the background. fail gets the error that ends that before stop.
func listenHTTP(ctx context.Context, address string, routes http.Handler, fail func(error)) (stop func(), err error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP: %w", err)
	}
	srv := &http.Server{Handler: routes, ReadHeaderTimeout: httpHeaderTimeout, WriteTimeout: httpWriteTimeout,
		IdleTimeout: httpIdleTimeout}
	go func() {
		if err := srv.Serve(descriptors.Cluster.Listener(l)); !errors.Is(err, http.ErrServerClosed) {
			fail(fmt.Errorf("serve HTTP: %w", err))
		}
	}()
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), httpStopTimeout)
		defer cancel()
		if srv.Shutdown(ctx) != nil {
			_ = srv.Close()
		}
	}, nil
}

// endpoints answer on the node's HTTP port.
type endpoints struct {
	eval    *monitor.Evaluator
	status  func() health.Status
	metrics http.Handler
}

// routes are the endpoints, each for one purpose:
//
//	/livez    the process runs: restart it if this fails
//	/readyz   the node can serve clients: keep it in the load balancer's rotation
//	/healthz  the cluster is well, and the node has all its replicas: alert if this fails
func (e *endpoints) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { text(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", e.serveTraffic)
	mux.HandleFunc("GET /healthz", e.serveHealth)
	mux.HandleFunc("GET /statusz", e.serveStatus)
	mux.Handle("GET /metrics", e.metrics)
	return mux
}

func (e *endpoints) serveHealth(w http.ResponseWriter, _ *http.Request) {
	v := e.eval.View()
	if mutant.Planted == mutant.HealthzProcess {
		v.Ready = true
	}
	if mutant.Planted == mutant.HealthzCached {
		age := e.eval.QuorumAge()
		v.Ready = v.Ready || age != health.Never && age < time.Minute
	}
	answerProbe(w, v.Ready, v.Reasons)
}

func (e *endpoints) serveTraffic(w http.ResponseWriter, _ *http.Request) {
	ok, reasons := e.eval.Traffic()
	answerProbe(w, ok, reasons)
}

func answerProbe(w http.ResponseWriter, ok bool, reasons []string) {
	if !ok {
		text(w, http.StatusServiceUnavailable, strings.Join(reasons, "\n"))
		return
	}
	text(w, http.StatusOK, "ok")
}

func (e *endpoints) serveStatus(w http.ResponseWriter, _ *http.Request) {
	b, err := json.MarshalIndent(e.status(), "", "  ")
	if err != nil {
		text(w, http.StatusInternalServerError, "encode the status: "+err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(append(b, '\n')) // the client may be gone
}

func text(w http.ResponseWriter, code int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_, _ = fmt.Fprintln(w, body) // the client may be gone
}
