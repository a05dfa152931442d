//go:build !linux && !darwin

package space

// Measure knows no sizes here.
func Measure(string) Volume { return Volume{} }
