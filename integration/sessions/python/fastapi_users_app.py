"""FastAPI with fastapi-users and its Redis strategy, which stores a user's UUID under each token.
The users exist only in memory, and the UUID of user N is the number N."""

import uuid
from types import SimpleNamespace

import uvicorn
from fastapi import Depends, FastAPI
from fastapi_users import BaseUserManager, FastAPIUsers, UUIDIDMixin
from fastapi_users.authentication import AuthenticationBackend, CookieTransport, RedisStrategy
from redis.asyncio.sentinel import Sentinel

from application import DATABASE, LIFETIME, MASTER_NAME, PORT, SENTINELS


class UserManager(UUIDIDMixin, BaseUserManager):
    async def get(self, id):
        return SimpleNamespace(id=id, is_active=True, is_verified=True, is_superuser=False)

    async def authenticate(self, credentials):
        return await self.get(uuid.UUID(int=int(credentials.username)))


redis = Sentinel(SENTINELS).master_for(MASTER_NAME, db=DATABASE, decode_responses=True)
backend = AuthenticationBackend(
    name="redis",
    transport=CookieTransport(cookie_secure=False),
    get_strategy=lambda: RedisStrategy(redis, lifetime_seconds=LIFETIME),
)
users = FastAPIUsers(lambda: UserManager(None), [backend])

app = FastAPI()
app.include_router(users.get_auth_router(backend))


@app.get("/")
def page(user=Depends(users.current_user())):
    return {"user": str(user.id.int)}


uvicorn.run(app, host="127.0.0.1", port=PORT, log_level="warning")
