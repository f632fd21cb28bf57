package api

// ContentTypeDelta is the media type of an incremental upload: an archive without the chunks that the cluster already has
// for the project.
const ContentTypeDelta = "application/vnd.kontiki.delta"

// Chunks lists the chunks that an upload to a project can omit.
type Chunks struct {
	Sums    []byte `json:"sums"`     // concatenated SHA-256 digests of 32 bytes each
	MaxSize int64  `json:"max_size"` // maximum size in bytes of the archive that is reconstructed from a delta
}
