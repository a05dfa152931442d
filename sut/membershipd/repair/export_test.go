package repair

// ReleaseBlocks does what the end of the process does.
func (g *Guard) ReleaseBlocks() { g.held.ReleaseAll() }
