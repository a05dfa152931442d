package app

import (
	"context"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"
)

// This file runs an instance of the user's application as a Docker Compose service, so that faults can signal and
// restart it like a child process. To follow a container is to stream its output until it exits.

// A service is a [process] that runs in a container of the Compose project.
type service struct {
	send   func(syscall.Signal) // signals the container
	cancel context.CancelFunc   // stops following the container
	ended  chan struct{}        // closed when the container has exited and its output is read
	end    exit                 // valid once ended is closed
}

// startService follows the instance's container. It starts the container only for a restart;
// [Stack.Up] performs the first start.
func (in *instance) startService(ctx context.Context, _ command, out *output) (process, error) {
	stack := in.runner.stack
	if in.starts > 0 {
		if err := stack.Restart(ctx, in.name); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	p := &service{cancel: cancel, ended: make(chan struct{})}
	p.send = func(sig syscall.Signal) { _ = stack.Signal(ctx, in.name, sig) } // it may have ended
	var readers sync.WaitGroup
	pipe := func(stderr bool) io.WriteCloser {
		r, w := io.Pipe()
		readers.Go(func() { _ = out.read(r, stderr) }) // it ends with EOF
		return w
	}
	go func() {
		defer close(p.ended)
		stdout, stderr := pipe(false), pipe(true)
		code, err := stack.Follow(ctx, in.name, stdout, stderr)
		_, _ = stdout.Close(), stderr.Close()
		readers.Wait()
		p.end = exit{code: code, text: fmt.Sprint("exit status ", code)}
		if err != nil {
			// The real exit code is unknown, so use 128, the base of the codes for death by a signal.
			p.end = exit{code: signalExitBase, text: "its container cannot be followed: " + err.Error()}
		}
	}()
	return p, nil
}

func (p *service) exited() <-chan struct{}   { return p.ended }
func (p *service) signal(sig syscall.Signal) { p.send(sig) }

// stop ignores the grace argument, because the service's Compose file sets the grace period.
func (p *service) stop(time.Duration) exit {
	defer p.cancel()
	p.send(syscall.SIGTERM) // acts like 'docker stop', which waits for the exit and kills after the grace period
	// If Compose never started the container, no exit will come. Stop following it after drainTimeout, which closes ended.
	defer time.AfterFunc(drainTimeout, p.cancel).Stop()
	<-p.ended
	return p.end
}
