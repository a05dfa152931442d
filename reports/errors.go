package reports

import "errors"

// What can be wrong with a bundle. The packages that read, check and verify bundles wrap these errors.
var (
	// ErrTampered means that a file differs from the manifest, or does not belong in a bundle.
	ErrTampered = errors.New("the bundle was changed")
	// ErrIncomplete means that a file is missing, or that the bundle never got a proof.
	ErrIncomplete = errors.New("the bundle is incomplete")
	// ErrFormat means that another version of the program wrote a file, and this version cannot read it.
	ErrFormat = errors.New("the bundle has the format of another version of chaos")
	// ErrTooLarge means that a bundle, or its unpacked history, is larger than a reader accepts.
	ErrTooLarge = errors.New("the bundle is too large")
	// ErrTooSlow means that checking a bundle's claims exceeded the time limit.
	ErrTooSlow = errors.New("judging the claims takes too long")
	// ErrDisagree means that checking the evidence again gives another result than the proof says.
	ErrDisagree = errors.New("the proof does not follow from its evidence")
)
