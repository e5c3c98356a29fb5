import holdfast

with holdfast.Client.from_env() as client, client.lock("billing/python") as lock:
    print(lock.token)
