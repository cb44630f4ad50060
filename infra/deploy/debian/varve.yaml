# The keys are the flags of `varve server --help`. As installed, this is a single broker that
# accepts connections only from this machine.
data: /var/lib/varve
runtime-dir: /run/varve
listen: 127.0.0.1:4400
admin-listen: 127.0.0.1:4401

# To serve Kafka clients, set this on every broker.
# kafka-listen: 127.0.0.1:9092

# For a cluster, set these before the first start, and listen on 0.0.0.0.
# broker: b1
# zone: rack-1
# objects: s3://bucket/prefix?region=eu-west-1
# catalog-peers: b1=https://b1.example.com:4500,b2=https://b2.example.com:4500,b3=https://b3.example.com:4500
# catalog-peer-listen: https://0.0.0.0:4500
# catalog-listen: https://0.0.0.0:4600
# certs-dir: /etc/varve/certs
# root-token-file: /etc/varve/root-token
