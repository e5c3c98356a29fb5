# Example scrape configuration. One job is one cluster, named holdfast or
# holdfast-SOMETHING: the alerts and the dashboard select on that name.
# Give each cluster its own job: a shared one hides a lost quorum.
scrape_configs:
  - job_name: holdfast
    scrape_interval: 5s
    # With TLS on the admin port: see "Set up Prometheus" in docs/monitoring.md.
    # scheme: https
    # tls_config:
    #   ca_file: /etc/holdfast/clients/prometheus/ca.pem
    #   cert_file: /etc/holdfast/clients/prometheus/cert.pem
    #   key_file: /etc/holdfast/clients/prometheus/key.pem
    static_configs: # each node's --admin-addr must listen on its target address
      - targets: [10.0.0.1:7422, 10.0.0.2:7422, 10.0.0.3:7422]

  # In Kubernetes: discover the pods through the headless service.
  - job_name: holdfast-kubernetes
    scrape_interval: 5s
    dns_sd_configs:
      - names: [_admin._tcp.holdfast-peers.holdfast.svc.cluster.local]
        type: SRV

rule_files:
  - alerts.yaml
