package build

import (
	"context"

	"kontiki/fsm"
	"kontiki/internal/secret/credential"
	"kontiki/internal/source"
)

// BranchHead returns the commit to which the branch g.Ref points now, or "" if the branch does not exist.
func BranchHead(ctx context.Context, g fsm.Git, c credential.Credential, rules fsm.SourceRules) (string, error) {
	return source.BranchHead(ctx, source.CloneRequest{URL: g.URL, Ref: g.Ref, Credential: source.GitCredential(c),
		Rules: source.GitRules{Local: rules.Local, Private: rules.Private, Limit: rules.Limit}})
}
