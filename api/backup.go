package api

import "kontiki/errs"

// Backup is the body of POST /api/backup: who may open it, a passphrase or public keys of age. The answer is the file.
type Backup struct {
	Passphrase string   `json:"passphrase,omitempty"`
	Recipients []string `json:"recipients,omitempty"`
	// StateOnly leaves out what deployments are made of: after a restore they are there, and have to be deployed again to be served.
	StateOnly bool `json:"state_only,omitempty"`
	// Volumes has the data of volumes in it too. Containers that have some are paused while theirs are read.
	Volumes bool `json:"volumes,omitempty"`
	// AllowIncomplete accepts a backup that lacks volumes or blobs that cannot be read. Without it the request fails.
	AllowIncomplete bool `json:"allow_incomplete,omitempty"`
}

// IncompleteBackup returns the error for a backup that would lack requested content.
func IncompleteBackup(lacks string) error {
	return errs.New(errs.Conflict, "no backup was written because it would lack %s", errs.ClipTo(lacks, 1000)).WithField("allow_incomplete").
		WithHint("check the nodes with kontiki peers and kontiki alerts, then retry; or use --allow-incomplete with a new file name")
}

// ContentTypeBackup is that of the file.
const ContentTypeBackup = "application/age-encryption"
