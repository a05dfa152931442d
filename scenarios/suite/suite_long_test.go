//go:build long

package suite_test

import "testing"

func TestFoundingPromisesInTheSimulation(t *testing.T) { runSpecs(t) }
