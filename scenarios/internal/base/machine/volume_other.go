//go:build !linux && !darwin

package machine

func volumeOf(string) volume { return volume{} }
