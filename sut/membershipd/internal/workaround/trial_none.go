//go:build !trial

package workaround

func offInTrial(ID) bool { return false }

func recordActionInTrial(ID) {}
