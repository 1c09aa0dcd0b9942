name: dev
etcd:
  version: 3.5.1
  source: {directory: /tmp/etcdpilot-released/etcd}
hosts: {kind: local}
tls: {lifetime: {ca: 99y, leaf: 98y}}
state:
  store: /tmp/etcdpilot-released/team/shared
  encrypt-to: [age174gtqts5v05cd7qks0004vchypsdcv2evy6cnrmf57mxtdvy2p3qgve7vh]
  signed-by: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIL3o6NJ49HiYuvSwgmM1IlRiYkxgn9Ff64Ujk2dSyI+2"
backup:
  store: /tmp/etcdpilot-released/team/backups
  encrypt-to: [age174gtqts5v05cd7qks0004vchypsdcv2evy6cnrmf57mxtdvy2p3qgve7vh]
  recovery-key: age174gtqts5v05cd7qks0004vchypsdcv2evy6cnrmf57mxtdvy2p3qgve7vh
  stream: true
members:
  - {name: etcd-0, client-port: 31900, peer-port: 31901}
