package fsm

import (
	"errors"

	"github.com/fxamacker/cbor/v2"

	"kontiki/errs"
)

// Kind names what a command does, as object.verb.
type Kind string

// Command is one proposed change of the replicated state.
type Command struct {
	// ID makes the command idempotent: the state machine stores its result and returns it for any later command with
	// the same ID. It is the client's Idempotency-Key (scoped to its token) or a new ULID, at most 128 bytes long.
	ID string `cbor:"1,keyasint"`
	// Kind selects the body's type.
	Kind Kind `cbor:"2,keyasint"`
	// Time is when the proposer created the command, by its own clock.
	Time Time `cbor:"3,keyasint"`
	// Actor is the requester: a user or token name, or "node:<id>" for a node's own reports and decisions.
	Actor string `cbor:"4,keyasint,omitempty"`
	// Body is the CBOR encoding of the kind's struct.
	Body []byte `cbor:"5,keyasint"`
	// Request is a digest of the user's request. Reusing an ID with a different digest fails with IdempotencyReuse.
	Request []byte `cbor:"6,keyasint,omitempty"`
	// Optional lets a version that does not know Kind skip the command. Otherwise such a node halts.
	Optional bool `cbor:"7,keyasint,omitempty"`
	// Term protects against decisions by a deposed leader. If Term is not 0, the command takes effect only in a log entry of
	// that Raft term, so a deposed leader's decision is rejected no matter how it reaches the log.
	Term uint64 `cbor:"8,keyasint,omitempty"`
	// Caller describes the origin of a user's command, for the audit log. It is sent from Level6 on.
	Caller *Caller `cbor:"9,keyasint,omitempty"`

	// Needs is the lowest level at which the command can be proposed, or 0 for any. NewCommand sets it. It is not
	// encoded.
	Needs Level `cbor:"-"`
}

// Result is the outcome of applying a command. It is the same on every node.
type Result struct {
	// Index is the log index at which the command was applied. For a duplicate it is the index of the original.
	Index uint64 `cbor:"1,keyasint"`
	// Err is why the command was rejected, or nil if it took effect.
	Err *errs.Error `cbor:"2,keyasint,omitempty"`
	// Body is the CBOR encoding of the kind's result value. It may be empty.
	Body []byte `cbor:"3,keyasint,omitempty"`
	// Replayed is set if a command with the same ID had already been applied.
	Replayed bool `cbor:"4,keyasint,omitempty"`
}

// Decode decodes the result's Body into out.
func (r Result) Decode(out any) error { return decode(r.Body, out) }

var encMode, decMode = codecModes()

// codecModes returns a deterministic CBOR encoder, because the state hash requires one encoding per value, and a
// decoder with limits on its input.
func codecModes() (cbor.EncMode, cbor.DecMode) {
	enc, err := cbor.CoreDetEncOptions().EncMode()
	if err != nil {
		panic(err) // cannot happen: the options are constant
	}
	dec, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 16, MaxArrayElements: 1 << 20,
		MaxMapPairs: 1 << 16, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
	}.DecMode()
	if err != nil {
		panic(err) // cannot happen: the options are constant
	}
	return enc, dec
}

// Encode returns the command's CBOR encoding. It cannot fail, because CBOR supports all of the field types.
func (c Command) Encode() []byte { return encode(c) }

// DecodeCommand decodes the output of Encode. It returns a BadCommand error for invalid input.
func DecodeCommand(b []byte) (Command, error) {
	var c Command
	err := decode(b, &c)
	return c, err
}

// EncodeResults encodes results for transfer between nodes.
func EncodeResults(r []Result) []byte { return encode(r) }

// DecodeResults decodes the output of EncodeResults.
func DecodeResults(b []byte) ([]Result, error) {
	var r []Result
	err := decode(b, &r)
	return r, err
}

func encode(v any) []byte {
	b, err := encMode.Marshal(v)
	if err != nil {
		panic(err) // only this package's structs are encoded, and CBOR supports all of their types
	}
	return b
}

func decode(b []byte, out any) error {
	if err := decMode.Unmarshal(b, out); err != nil {
		if wrong, ok := errors.AsType[*cbor.UnmarshalTypeError](err); ok && wrong.GoType == "fsm.HealthStatus" {
			// Report the type under its former name. At Level1 the error text is part of the state, so it must match
			// older versions.
			wrong.GoType = "fsm.Well"
		}
		return errs.New(errs.BadCommand, "decode: %w", err)
	}
	fillDeprecated(out)
	return nil
}
