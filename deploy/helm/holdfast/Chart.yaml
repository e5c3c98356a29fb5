apiVersion: v2
name: holdfast
description: A replicated lock service with leases and fencing tokens
type: application
# "make release" sets both versions. appVersion is the default image tag.
version: 0.0.0-dev
appVersion: latest
home: https://github.com/holdfast-lock/holdfast
keywords: [lock, lease, semaphore, leader-election, raft]
