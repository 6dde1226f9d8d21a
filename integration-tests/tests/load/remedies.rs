//! A load shows the settings of a remedy as flags, and changes nothing else in a message.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn values_and_file_names_that_look_like_options_stay() {
    let instance = TestInstance::start().await;
    let client = instance.client().await;
    client.query("CREATE TABLE t (id INT, day DATE)").await.unwrap();
    let path = instance.files().join("TYPE = CSV.csv");
    let mut command = load(&path.display().to_string(), "t");
    command.format_options = Some("DATE_ORDER = YMD".to_owned());

    files::write(&path, "id,day\n1,2026-01-31\nTYPE = A,2026-01-31\n");
    let error = loaded(&client, &command).await.unwrap_err().to_string();
    assert!(
        error.contains("TYPE = CSV.csv'") && error.contains("'TYPE = A'") && error.contains("line 3"),
        "{error}"
    );

    // A job's error and the first error of a file take different ways to the client.
    let remedy = "--format-options 'DATE_ORDER = DMY'";
    files::write(&path, "id,day\n1,2026-01-31\n2,31/01/2026\n");
    let error = loaded(&client, &command).await.unwrap_err().to_string();
    assert!(error.contains("TYPE = CSV.csv'") && error.contains(remedy), "{error}");
    command.on_error = Some("continue".to_owned());
    let report = loaded(&client, &command).await.unwrap();
    assert!(report.contains(remedy), "{report}");

    let url = format!("fs://{}/", instance.files().display());
    let copy = format!("COPY INTO t FROM '{url}' FILE_FORMAT = (TYPE = CSV SKIP_HEADER = 1) FORCE = TRUE");
    let error = client.query(&copy).await.unwrap_err().to_string();
    assert!(error.contains("DATE_ORDER = DMY") && !error.contains("--format-options"), "{error}");
}
