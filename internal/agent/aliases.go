package agent

import (
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
)

// Former names, for the code that is moving out of package node.
type (
	Found        = Inspection
	Credential   = credential.Credential
	ProgressFunc = engine.ProgressFunc
	Image        = engine.Image
)
