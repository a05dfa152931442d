package app

import (
	"context"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"
)

// A service is a [process] that runs in a container of the Compose project.
type service struct {
	send   func(syscall.Signal)
	cancel context.CancelFunc
	ended  chan struct{}
	end    exit
}

// startService follows the instance's container. It starts the container only for a restart;
// [Stack.Up] performs the first start.
func (in *instance) startService(ctx context.Context, _ command, out *output) (process, error) {
	stack := in.guest.stack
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
	p.send(syscall.SIGTERM)
	defer time.AfterFunc(drainWait, p.cancel).Stop() // Compose may never have started it
	<-p.ended
	return p.end
}
