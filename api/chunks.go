package api

// ContentTypeDelta is the media type of an archive that is uploaded without the chunks that its project already has.
const ContentTypeDelta = "application/vnd.kontiki.delta"

// Chunks lists the chunks that an upload to a project can omit.
type Chunks struct {
	Sums []byte `json:"sums"` // concatenated SHA-256 digests of 32 bytes each
}
