//go:build long

package docker_test

import (
	"testing"

	"github.com/unibus/unibus/docker"
)

func TestExample(t *testing.T) {
	t.Parallel()
	if err := docker.Available(t.Context()); err != nil {
		t.Skipf("needs containers: %v", err)
	}
	Example()
}
