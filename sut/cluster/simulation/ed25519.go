package simulation

import "crypto/ed25519"

// ed25519Funcs are the host functions that the patched crypto/ed25519 (see package overlay) calls. Every nkey
// login needs all three. They run on the host because WebAssembly lacks the wide multiplication that makes them
// fast. Their result is a boolean, 1 for true, rather than an error number.
//
// Each entry has a name, one "i" for each 32-bit parameter, and the implementation. The parameters are
// addresses in the program's memory, and a length: (key, seed), (signature, private key, message, length) and
// (signature, public key, message, length). c.bytes(2, 3) is the message.
var ed25519Funcs = []hostFunc{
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

// array returns size bytes of the program's memory, at the address in the call's argument number ptr.
func (c *call) array(ptr, size int) []byte { return c.mem[c.u32(ptr):][:size] }
