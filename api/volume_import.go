package api

import "kontiki/fsm"

// ImportVolume holds the options of a volume import.
type ImportVolume struct {
	To string // the node for the volume, or the node of the replica to replace
	// StripComponents is the number of leading directories to remove from each name, not counting ".". If it is nil, an archive
	// that wraps its files in a directory is refused.
	StripComponents *int
	// WrittenBy is the database that wrote the data, if it is known. The import is then refused if the volume's database cannot open it.
	WrittenBy fsm.VolumeWriter
}
