"""A discovery service: the v2 protocol exactly as etcd up to 3.6 uses it, small and durable.

token_registry.py keeps tokens and who registered, request_handler.py wakes those who wait and
words the answers as an etcd with the v2 API would, service.py speaks HTTP.
"""
