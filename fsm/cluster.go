package fsm

// Cluster holds the cluster-wide state.
type Cluster struct {
	ID        string   `json:"id"`
	SecretKey string   `json:"secret_key,omitempty"` // ID of the current encryption key for secrets
	Level     Level    `json:"level,omitzero"`       // 0 until it is first raised; use State.Level
	Timing    int      `json:"timing,omitzero"`      // the Raft timeout tier; see ClusterTiming
	CreatedAt Time     `json:"created_at"`
	Settings  Settings `json:"settings"`
	// ACME is the account used to order certificates; nil before the first order.
	ACME *ACMEAccount `json:"acme,omitempty"`
	// ACMEPause is nil until the CA has first rate-limited the cluster or been unavailable.
	ACMEPause *ACMEPause `json:"acme_pause,omitempty"`
	// FormerBases lists previous base domains, newest first.
	FormerBases []FormerBase `json:"former_bases,omitempty"`
	// Backups is the current or most recent backup schedule.
	Backups BackupSchedule `json:"backups,omitzero"`
	// Generation names the directory in S3 to which this cluster writes snapshots. It is created when snapshots_to is
	// first set, and replaced when the cluster is restored, recovered or copied. FormerGeneration is the one that it replaced.
	Generation       string `json:"generation,omitempty"`
	FormerGeneration string `json:"former_generation,omitempty"`
	// Authorities lists the CAs that replaced the cluster's original CA, newest last.
	Authorities []Authority `json:"authorities,omitempty"`
	// SSO is nil unless single sign-on is configured.
	SSO *SSO `json:"sso,omitempty"`
	// Uptime changes without a new ModifyIndex; see State.Uptime.
	Uptime Millis `json:"-" cbor:"uptime,omitempty"`
	Indexes
}
