package simulation

import "crypto/ed25519"

// signatures is what the overlay's package ed25519 imports. Each login with an nkey needs all three, and
// WebAssembly lacks the wide multiplication that makes them fast. The result 1 means true.
var signatures = []hostFunc{
	{"ed25519_key", "ii", func(c *call) errno {
		copy(c.array(0, ed25519.PrivateKeySize), ed25519.NewKeyFromSeed(c.array(1, ed25519.SeedSize)))
		return 1
	}},
	{"ed25519_sign", "iiii", func(c *call) errno {
		key := [ed25519.PrivateKeySize]byte(c.array(1, ed25519.PrivateKeySize)) // Sign needs a key on Go's heap
		copy(c.array(0, ed25519.SignatureSize), ed25519.Sign(key[:], c.bytes(2, 3)))
		return 1
	}},
	{"ed25519_verify", "iiii", func(c *call) errno {
		if ed25519.Verify(c.array(1, ed25519.PublicKeySize), c.bytes(2, 3), c.array(0, ed25519.SignatureSize)) {
			return 1
		}
		return 0
	}},
}

func (c *call) array(ptr, size int) []byte { return c.mem[c.u32(ptr):][:size] }
