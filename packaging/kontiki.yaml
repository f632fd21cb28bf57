# The configuration of this machine's Kontiki node. After a change: systemctl restart kontiki
# /usr/share/doc/kontiki/kontiki.example.yaml describes every key.

data: /var/lib/kontiki

# Uncomment to serve deployed projects on the standard ports instead of 7480 and 7443.
#ingress_addr: ":80"
#ingress_tls_addr: ":443"
