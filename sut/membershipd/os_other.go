//go:build !unix

package membershipd

func ownLike(string, string) error { return nil }
