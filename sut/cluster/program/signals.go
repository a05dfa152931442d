package program

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
)

// runServer is the call in nats-server's main function that starts the server.
const runServer = "server.Run(s)"

// signals is added to the main package of a simulated nats-server. Its own code ignores signals on
// WebAssembly. Older releases export no way into lame duck mode, so the linker finds it.
const signals = `package main

import (
	"os"
	"os/signal"
	"syscall"
	_ "unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

var trapped = make(chan os.Signal, 4)

// The simulation drops a signal that has no handler, and a pause at a lock can come before run.
func init() { signal.Notify(trapped, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR2) }

func run(s *server.Server) error {
	if len(trapped) > 0 && <-trapped != syscall.SIGHUP {
		os.Exit(0)
	}
	go func() {
		for sig := range trapped {
			s.Noticef("Trapped %q signal", sig)
			switch {
			case sig == syscall.SIGHUP:
				if err := s.Reload(); err != nil {
					s.Errorf("Failed to reload server configuration: %s", err)
				}
			case sig == syscall.SIGUSR2:
				go lameDuckMode(s)
			case sig == syscall.SIGINT || !isLameDuckMode(s):
				s.Shutdown()
				s.WaitForShutdown()
				os.Exit(0)
			}
		}
	}()
	return server.Run(s)
}
`

// lameDuck completes signals, and noLameDuck does for a fork whose methods have other names.
const (
	lameDuck = `
//go:linkname lameDuckMode github.com/nats-io/nats-server/v2/server.(*Server).lameDuckMode
func lameDuckMode(*server.Server)

//go:linkname isLameDuckMode github.com/nats-io/nats-server/v2/server.(*Server).isLameDuckMode
func isLameDuckMode(*server.Server) bool
`
	noLameDuck = `
func lameDuckMode(s *server.Server) { s.Errorf("This source has no lame duck mode that the simulation can start") }

func isLameDuckMode(*server.Server) bool { return false }
`
)

// lameDuckOf looks at the source first: the linker crashes if it lacks a method.
func lameDuckOf(source string) string {
	text, _ := os.ReadFile(filepath.Join(source, "server", "server.go")) // without it there is no such method
	for _, method := range []string{"lameDuckMode", "isLameDuckMode"} {
		if !strings.Contains(string(text), "func (s *Server) "+method+"()") {
			return noLameDuck
		}
	}
	return lameDuck
}

// signalsName tells builds with other code for signals apart in the cache.
func signalsName() string {
	return fmt.Sprintf("signals%08x", crc32.ChecksumIEEE([]byte(signals+lameDuck)))
}

// addSignals copies the main package of nats-server to dir, which has a go.mod that requires it, and
// adds signals.
func (b *builder) addSignals(ctx context.Context, dir string) error {
	source, err := b.run(ctx, dir, "list", "-mod=mod", "-f", "{{.Dir}}", natsPackage)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(source, "main.go"))
	if err != nil {
		return fmt.Errorf("read the main function of nats-server: %w", err)
	}
	if strings.Count(string(text), runServer) != 1 {
		return fmt.Errorf("the main function of nats-server does not call %s once", runServer)
	}
	main := strings.Replace(string(text), runServer, "run(s)", 1)
	return errors.Join(os.WriteFile(filepath.Join(dir, "main.go"), []byte(main), 0o644),
		os.WriteFile(filepath.Join(dir, "signals.go"), []byte(signals+lameDuckOf(source)), 0o644))
}
