package calls

import "github.com/unibus/unibus/sut/membershipd/internal/seam"

// Assignments is what the hooks work with.
func (g *Guard) Assignments() *seam.Assigner { return g.assignments() }
