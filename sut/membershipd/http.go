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

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

const (
	httpHeaderTimeout = 5 * time.Second
	httpWriteTimeout  = 10 * time.Second
	httpIdleTimeout   = time.Minute
	httpStopTimeout   = 500 * time.Millisecond
)

// listenHTTP answers before anything else of the node runs.
func (d *Daemon) listenHTTP(ctx context.Context) (stop func(), err error) {
	l, err := net.Listen("tcp", d.cfg.HTTPListen)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP: %w", err)
	}
	srv := &http.Server{Handler: d.routes(), ReadHeaderTimeout: httpHeaderTimeout, WriteTimeout: httpWriteTimeout,
		IdleTimeout: httpIdleTimeout}
	go func() {
		if err := srv.Serve(descriptors.Cluster.Listener(l)); !errors.Is(err, http.ErrServerClosed) {
			d.fail(fmt.Errorf("serve HTTP: %w", err))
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

// routes are the endpoints, each for one purpose:
//
//	/livez    the process runs: restart it if this fails
//	/readyz   the node can serve clients: keep it in the load balancer's rotation
//	/healthz  the cluster is well, and the node has all its replicas: alert if this fails
func (d *Daemon) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { text(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", d.serveTraffic)
	mux.HandleFunc("GET /servez", d.servez())
	mux.HandleFunc("GET /healthz", d.serveHealth)
	mux.HandleFunc("GET /statusz", d.serveStatus)
	mux.Handle("GET /metrics", promhttp.HandlerFor(d.metrics.registry, promhttp.HandlerOpts{}))
	return mux
}

func (d *Daemon) serveHealth(w http.ResponseWriter, _ *http.Request) {
	v := d.eval.View()
	if mutant.Planted == mutant.HealthzProcess {
		v.Ready = true
	}
	if mutant.Planted == mutant.HealthzCached {
		age := d.eval.QuorumAge()
		v.Ready = v.Ready || age != health.Never && age < time.Minute
	}
	verdict(w, v.Ready, v.Reasons)
}

func (d *Daemon) serveTraffic(w http.ResponseWriter, _ *http.Request) {
	ok, reasons := d.eval.Traffic()
	verdict(w, ok, reasons)
}

func verdict(w http.ResponseWriter, ok bool, reasons []string) {
	if !ok {
		text(w, http.StatusServiceUnavailable, strings.Join(reasons, "\n"))
		return
	}
	text(w, http.StatusOK, "ok")
}

func (d *Daemon) serveStatus(w http.ResponseWriter, _ *http.Request) {
	b, err := json.MarshalIndent(d.status(), "", "  ")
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
