apiVersion: v2
name: holdfast
description: A replicated lock service with leases and fencing tokens
type: application
version: 0.21.0
# The default image tag: that of "make image" in a checkout. "make release" sets it to the release's tag.
appVersion: latest
home: https://github.com/holdfast-lock/holdfast
keywords: [lock, lease, semaphore, leader-election, raft]
