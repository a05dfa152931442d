//go:build !unix

package wire

// setReceiveBuffer does nothing: the simulated network has buffers of one size.
func setReceiveBuffer(int, int) error { return nil }
