package guide

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"
)

// This file provides the nats command-line tool to the tests that follow the manual, whose pages use it. The tool
// is built from source at a fixed version.

const (
	natsPackage = "github.com/nats-io/natscli/nats"
	natsVersion = "v0.5.1"

	// goTimeout limits one run of the go command.
	goTimeout = 10 * time.Minute
)

// ErrNoModule means that the source of the nats command is not in the module cache and cannot be downloaded.
var ErrNoModule = errors.New("cannot download " + natsPackage + "@" + natsVersion)

var cachedNATS = sync.OnceValues(installNATS)

// NATSCommand returns the path of the unmodified nats command. The first call on a machine builds the command
// into the user's cache directory. The working directory must be inside this module.
func NATSCommand() (string, error) { return cachedNATS() }

func installNATS() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "unibus", "tools", fmt.Sprintf("nats-%s-%s-%s", natsVersion, runtime.GOOS, runtime.GOARCH))
	path := filepath.Join(dir, "nats")
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	// Build aside and rename, so that a concurrent test never sees a partly written binary.
	tmp, err := os.MkdirTemp(dir, ".build-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(tmp) }() // a leftover only wastes space
	if err := buildNATS(tmp); err != nil {
		return "", err
	}
	return path, os.Rename(filepath.Join(tmp, "nats"), path)
}

// buildNATS adds the nats command to a copy of this module's go.mod, and builds it into dir. The command then
// shares most of its packages with the calling test, so they need not be compiled again.
func buildNATS(dir string) error {
	if _, err := exec.LookPath("go"); err != nil {
		return fmt.Errorf("%w: %w", ErrNoModule, err)
	}
	goMod, err := runGo("env", "GOMOD")
	if err != nil {
		return err
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		content, err := os.ReadFile(filepath.Join(filepath.Dir(goMod), name))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			return err
		}
	}
	modfile := "-modfile=" + filepath.Join(dir, "go.mod")
	if _, err := runGo("get", modfile, natsPackage+"@"+natsVersion); err != nil {
		return err
	}
	_, err = runGo("build", modfile, "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(dir, "nats"), natsPackage)
	return err
}

// runGo runs the go command and returns its standard output.
func runGo(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), goTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	// Build for this machine, whatever the test's environment says, and let the go command update the copy of
	// go.mod.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-mod=mod", "GOWORK=off", "GOOS=", "GOARCH=")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		return strings.TrimSpace(string(out)), nil
	}
	message := strings.TrimSpace(stderr.String())
	// The go command has no exit code for a failed download, so recognize it by the message.
	for _, sign := range []string{"dial tcp", "module lookup disabled", "403 Forbidden", "404 Not Found", "not available",
		"no such host"} {
		if strings.Contains(message, sign) {
			return "", fmt.Errorf("%w: %s", ErrNoModule, message)
		}
	}
	return "", fmt.Errorf("go %s: %w: %s", args[0], err, message)
}
