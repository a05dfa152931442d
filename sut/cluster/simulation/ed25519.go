package simulation

import "crypto/ed25519"

// ed25519Funcs are the host functions that the patched crypto/ed25519 (see package overlay) calls. Every nkey
// login needs all three. They run on the host because WebAssembly lacks the wide multiplication that makes them
// fast. params has one "i" for each 32-bit parameter. Each function names its parameters' positions; all but length
// are addresses in the program's memory.
var ed25519Funcs = []hostFunc{
	{name: "ed25519_key", params: "ii", f: ed25519Key},
	{name: "ed25519_sign", params: "iiii", f: ed25519Sign},
	{name: "ed25519_verify", params: "iiii", f: ed25519Verify},
}

// The program reads the results of ed25519Funcs as booleans, and not as error numbers.
const resultFalse, resultTrue errno = 0, 1

func ed25519Key(c *call) errno {
	const privateKey, seed = 0, 1
	copy(c.array(privateKey, ed25519.PrivateKeySize), ed25519.NewKeyFromSeed(c.array(seed, ed25519.SeedSize)))
	return resultTrue
}

func ed25519Sign(c *call) errno {
	const signature, privateKey, message, length = 0, 1, 2, 3
	key := [ed25519.PrivateKeySize]byte(c.array(privateKey, ed25519.PrivateKeySize)) // Sign needs a key on Go's heap
	copy(c.array(signature, ed25519.SignatureSize), ed25519.Sign(key[:], c.bytes(message, length)))
	return resultTrue
}

func ed25519Verify(c *call) errno {
	const signature, publicKey, message, length = 0, 1, 2, 3
	key := c.array(publicKey, ed25519.PublicKeySize)
	if ed25519.Verify(key, c.bytes(message, length), c.array(signature, ed25519.SignatureSize)) {
		return resultTrue
	}
	return resultFalse
}

// array returns size bytes of the program's memory, at the address in the call's argument number ptr.
func (c *call) array(ptr, size int) []byte { return c.mem[c.u32(ptr):][:size] }
