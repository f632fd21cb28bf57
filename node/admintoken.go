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

// pathAdminToken creates an admin token. A node accepts this request only with its own certificate: anyone who can read
// its data directory administers the machine, and may have lost every token.
const pathAdminToken = "/admin-token"

// adminTokenTime is the timeout for creating an admin token.
const adminTokenTime = 30 * time.Second

// adminToken is the request for an admin token. It carries only the hash of the secret.
type adminToken struct {
	Name string `json:"name"`
	Hash []byte `json:"hash"`
}

// AdminToken creates an admin token using the identity in dataDir, and returns it with its secret. That node must be
// running.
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
		return token, "", errs.New(errs.Unavailable, "node %q must be running, but is unreachable: %w", v.id.NodeID, err).WithHint("start it, and run this command again")
	case errs.NotFound:
		return token, "", errs.New(errs.Unavailable, "node %q is running an earlier version: %w", v.id.NodeID, err).WithHint("restart it with this version, and run this command again")
	}
	return token, secret, err
}

// makeAdminToken serves pathAdminToken.
func (n *Node) makeAdminToken(r *http.Request, in adminToken) (fsm.Token, error) {
	if asker := pki.NodeID(*r.TLS); asker != n.ID() {
		return fsm.Token{}, errs.New(errs.Forbidden, "node %q creates admin tokens only for its own machine, not for node %q", n.ID(), asker)
	}
	made := fsm.Token{ID: fsm.NewID(), Name: in.Name, Role: fsm.TokenAdmin, Hash: in.Hash}
	if _, err := n.cluster.Propose(r.Context(), fsm.NewCommand(fsm.TokenCreate{Token: made}, fsm.NodeActor(n.ID()))); err != nil {
		return fsm.Token{}, err
	}
	n.cfg.Logger.Warn("admin token created from this node's machine", "name", in.Name, "token", made.ID)
	if now := n.fsm.State().Token(made.ID); now != nil {
		made = *now
	}
	return made, nil
}
