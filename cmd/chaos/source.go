package main

import (
	"github.com/unibus/unibus"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Register the embedded source, so that an installed chaos can build the programs it runs without a checkout.
func init() { program.UseSource(unibus.Source) }
