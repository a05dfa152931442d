package main

import (
	"github.com/unibus/unibus"
	"github.com/unibus/unibus/sut/cluster/program"
)

// An installed chaos builds what it starts from the source that it contains.
func init() { program.UseSource(unibus.Source) }
