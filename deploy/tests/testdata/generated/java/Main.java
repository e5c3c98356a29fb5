import java.math.BigDecimal;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.AcquireRequest;
import org.openapitools.client.model.Duration;
import org.openapitools.client.model.Grant;
import org.openapitools.client.model.ReleaseRequest;
import org.openapitools.client.model.RenewRequest;
import org.openapitools.client.model.RenewRequestToken;

/** Uses the generated Java client, as TestGeneratedClients describes. */
final class Main {
    private Main() {
    }

    public static void main(String[] args) throws ApiException {
        DefaultApi api = new DefaultApi(new ApiClient().setBasePath(args[0]).setReadTimeout(40_000));
        String key = args[1];

        Grant grant = api.acquire(new AcquireRequest().key(key), null);
        System.out.println("acquired " + grant.getLeaseMs());
        RenewRequestToken token = new RenewRequestToken(grant.getToken());

        RenewRequest renew = new RenewRequest().key(key).token(token).lease(new Duration("1m"));
        System.out.println("renewed " + api.renew(renew).getLeaseMs());

        AcquireRequest acquire = new AcquireRequest().key(key)
            .wait(new Duration(BigDecimal.ZERO))
            .lease(new Duration(new BigDecimal("90.5")));
        try {
            api.acquire(acquire, null);
        } catch (ApiException e) {
            System.out.println("refused " + e.getCode());
        }

        api.release(new ReleaseRequest().key(key).token(token), null);

        grant = api.acquire(acquire, 1500);
        System.out.println("acquired " + grant.getLeaseMs());

        token = new RenewRequestToken(grant.getToken());
        api.release(new ReleaseRequest().key(key).token(token).delay(new Duration("1m")), 1500);
        System.out.println("released " + api.holders(key, null, null, null).getHolders().get(0).getReleased());
    }
}
