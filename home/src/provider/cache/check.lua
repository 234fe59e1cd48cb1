-- Uses each command of the other scripts, and leaves nothing. A lack of memory refuses only a script's first write.
redis.call('HSET', key, 'check', redis.call('TIME')[1])
redis.call('EXPIRE', key, 1)
redis.call('HGETALL', key)
redis.call('HDEL', key, 'check')
return redis.call('DEL', key)
