package node

import (
	"context"
	"net/http"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/peer"
	"kontiki/pki"
)

// pathAdminToken is where a node has the cluster make an admin token, for itself only: who can read its data directory is the machine's
// administrator, and may have lost all tokens.
const pathAdminToken = "/admin-token"

// adminTokenTime is how long the node may take for it.
const adminTokenTime = 30 * time.Second

// adminToken asks for an admin token. The secret stays with who asks.
type adminToken struct {
	Name string `json:"name"`
	Hash []byte `json:"hash"`
}

// AdminToken makes an admin token with the identity of the node that has the data directory, and must run. It gives the secret.
func AdminToken(ctx context.Context, dataDir, name string) (token fsm.Token, secret string, err error) {
	v, err := visit(dataDir)
	if err != nil {
		return token, "", err
	}
	defer v.HTTP.CloseIdleConnections()
	secret = newTokenSecret()
	err = v.Ask(ctx, cluster.PeerURL(v.id.NodeID, v.id.clusterAddr(), ""),
		peer.Call{Method: http.MethodPost, Path: pathAdminToken, In: adminToken{Name: name, Hash: hashSecret(secret)}, Within: adminTokenTime}, &token)
	switch errs.CodeOf(err) {
	case errs.Unavailable:
		return token, "", errs.New(errs.Unavailable, "node %q must run, and does not answer: %w", v.id.NodeID, err).WithHint("start it, and run this command again")
	case errs.NotFound:
		return token, "", errs.New(errs.Unavailable, "node %q runs with an earlier version: %w", v.id.NodeID, err).WithHint("restart it with this version, and run this command again")
	}
	return token, secret, err
}

// makeAdminToken serves pathAdminToken.
func (n *Node) makeAdminToken(r *http.Request, in adminToken) (fsm.Token, error) {
	if asker := pki.NodeID(*r.TLS); asker != n.ID() {
		return fsm.Token{}, errs.New(errs.Forbidden, "node %q makes admin tokens for its own machine only, not for node %q", n.ID(), asker)
	}
	made := fsm.Token{ID: fsm.NewID(), Name: in.Name, Role: fsm.TokenAdmin, Hash: in.Hash}
	if _, err := n.cluster.Propose(r.Context(), fsm.NewCommand(fsm.TokenCreate{Token: made}, fsm.NodeActor(n.ID()))); err != nil {
		return fsm.Token{}, err
	}
	n.cfg.Logger.Warn("an admin token was made on this node's machine", "name", in.Name, "token", made.ID)
	if now := n.fsm.State().Token(made.ID); now != nil {
		made = *now
	}
	return made, nil
}
